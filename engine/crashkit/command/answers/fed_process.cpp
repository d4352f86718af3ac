#include "crashkit/command/answers/fed_process.hpp"

#include <poll.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <sys/syscall.h>

#include <csignal>

#include "crashkit/command/launcher.hpp"
#include "os/worker_process.hpp"

namespace cinnabar::crash::command {

Result<Pipe> Pipe::open() {
    std::array<int, 2> ends = {};
    if (::pipe2(ends.data(), O_CLOEXEC) != 0) return fail(os::system_error(errno, "create a pipe"));
    return Pipe{os::Descriptor(ends[0]), os::Descriptor(ends[1])};
}

Result<std::unique_ptr<FedProcess>> FedProcess::start(const std::vector<std::string>& command,
                                                      int output, int errors, bool has_own_group) {
    auto input = Pipe::open();
    if (!input) return fail(input.error());
    ::fcntl(input->writing.get(), F_SETPIPE_SZ, 1);
    ::fcntl(input->writing.get(), F_SETFL, O_NONBLOCK);
    const pid_t id = ::fork();
    if (id < 0) return fail(os::system_error(errno, "start a process"));
    if (id == 0) {
        if (has_own_group) ::setpgid(0, 0);
        os::confine_worker();
        sigset_t none = {};
        ::sigprocmask(SIG_SETMASK, &none, nullptr);  // The driver of a directory test blocks some.
        if (::dup2(input->reading.get(), STDIN_FILENO) < 0 || ::dup2(output, STDOUT_FILENO) < 0 ||
            ::dup2(errors, STDERR_FILENO) < 0)
            ::_exit(126);
        ::fcntl(STDIN_FILENO, F_SETFD, 0);  // If it was closed, the pipe has this number already.
        execute(command);
    }
    if (has_own_group) ::setpgid(id, id);
    return std::unique_ptr<FedProcess>(new FedProcess(std::move(*input), id, has_own_group));
}

FedProcess::FedProcess(Pipe input, pid_t id, bool has_own_group)
    : input_(std::move(input)),
      id_(id),
      has_own_group_(has_own_group),
      end_(static_cast<int>(::syscall(SYS_pidfd_open, id, 0))) {}

// The process is reaped only here, so its number is no other's before.
FedProcess::~FedProcess() {
    if (has_own_group_ || !status()) ::kill(has_own_group_ ? -id_ : id_, SIGKILL);
    TEMP_FAILURE_RETRY(::waitpid(id_, nullptr, 0));
    // The others must not write to the next copy of the data. An orphan may never be reaped.
    constexpr int kWaitsMax = 1000;
    for (int waits = 0; has_own_group_ && waits < kWaitsMax && ::kill(-id_, 0) == 0; ++waits)
        if (::waitpid(-id_, nullptr, WNOHANG) <= 0) ::usleep(1000);
}

ino_t FedProcess::input_inode() const {
    struct stat status = {};
    return ::fstat(input_.reading.get(), &status) == 0 ? status.st_ino : 0;
}

size_t FedProcess::write(std::string_view bytes) {
    if (bytes.empty()) return 0;
    const ssize_t length = ::write(input_.writing.get(), bytes.data(), bytes.size());
    return length < 0 ? 0 : static_cast<size_t>(length);
}

bool FedProcess::has_read_all() const {
    int unread = 0;
    return ::ioctl(input_.reading.get(), FIONREAD, &unread) == 0 && unread == 0;
}

void FedProcess::widen_input() {
    constexpr int kBytes = 64 << 10;
    ::fcntl(input_.reading.get(), F_SETPIPE_SZ, kBytes);
}

void FedProcess::wait(std::array<int, 2> readable) const {
    std::array<pollfd, 4> all{{{input_.writing.get(), POLLOUT, 0},
                               {end_.get(), POLLIN, 0},
                               {readable[0], POLLIN, 0},
                               {readable[1], POLLIN, 0}}};
    ::poll(all.data(), all.size(), end_.valid() ? 100 : 1);
}

std::optional<int> FedProcess::status() const {
    siginfo_t end = {};
    ::waitid(P_PID, static_cast<id_t>(id_), &end, WEXITED | WNOHANG | WNOWAIT);
    if (end.si_pid == 0) return std::nullopt;
    return end.si_code == CLD_EXITED ? W_EXITCODE(end.si_status, 0) : W_EXITCODE(0, end.si_status);
}

}  // namespace cinnabar::crash::command

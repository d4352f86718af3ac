#include "crashkit/command/mapped/recovery_command.hpp"

#include <fcntl.h>
#include <poll.h>
#include <sys/inotify.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <csignal>
#include <cstring>
#include <new>
#include <sstream>

#include "crashkit/mapped/recover/unavailable.hpp"
#include "os/file.hpp"

namespace cinnabar::crash::command {

namespace {

// A command may signal its whole group ("kill 0"), of which this process is one: not while it
// lives.
class Unmoved {
  public:
    Unmoved() {
        for (size_t i = 0; i < kSignals.size(); ++i) before_[i] = ::signal(kSignals[i], SIG_IGN);
    }
    ~Unmoved() { end(); }
    Unmoved(const Unmoved&) = delete;
    Unmoved& operator=(const Unmoved&) = delete;

    void end() const {
        for (size_t i = 0; i < kSignals.size(); ++i) ::signal(kSignals[i], before_[i]);
    }

  private:
    static constexpr std::array kSignals = {SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2};
    std::array<sighandler_t, kSignals.size()> before_ = {};
};

// It reads once, and returns how many bytes. The text stops growing at `kept_max`.
ssize_t read_into(std::string& text, size_t kept_max, int file, size_t bytes_max) {
    std::array<char, 4096> bytes = {};
    const ssize_t length =
        TEMP_FAILURE_RETRY(::read(file, bytes.data(), std::min(bytes.size(), bytes_max)));
    if (length > 0 && text.size() < kept_max)
        text.append(bytes.data(), static_cast<size_t>(length));
    return length;
}

// The first words of what it says; the rest is read, so that it does not wait for us. Once it has
// ended, what has been said by then: a process that it leaves behind may hold its output open.
std::string said_by(pid_t command, int file, size_t kept_max) {
    std::string text;
    const int end = static_cast<int>(::syscall(SYS_pidfd_open, command, 0));
    std::array<pollfd, 2> both{{{file, POLLIN, 0}, {end, POLLIN, 0}}};
    bool is_open = true;
    while (is_open && both[1].revents == 0) {
        TEMP_FAILURE_RETRY(::poll(both.data(), both.size(), -1));
        if (both[0].revents != 0) is_open = read_into(text, kept_max, file, SIZE_MAX) > 0;
    }
    int there = 0;
    if (::ioctl(file, FIONREAD, &there) != 0) there = 0;
    for (ssize_t length = 1; there > 0 && length > 0; there -= static_cast<int>(length))
        length = read_into(text, kept_max, file, static_cast<size_t>(there));
    ::close(end);
    return text;
}

constexpr const char* kInput = "input";

// Sets a flag once a command has opened its image while this lives.
class OpenWatch {
  public:
    OpenWatch(bool& has_opened, const std::string& image) : has_opened_(has_opened) {
        // Closing an inotify descriptor takes milliseconds, and each image has a new process.
        if (has_opened) return;
        file_ = ::inotify_init1(IN_NONBLOCK | IN_CLOEXEC);
        ::inotify_add_watch(file_, image.c_str(), IN_OPEN);
    }
    ~OpenWatch() {
        if (file_ < 0) return;
        std::array<char, 4096> events = {};
        if (::read(file_, events.data(), events.size()) > 0) has_opened_ = true;
        ::close(file_);
    }
    OpenWatch(const OpenWatch&) = delete;
    OpenWatch& operator=(const OpenWatch&) = delete;

  private:
    bool& has_opened_;
    int file_ = -1;
};

// The tester's own library stays first, if this run has it.
void add_preloads(std::string libraries) {
    std::ranges::replace(libraries, ':', ' ');
    std::istringstream list(libraries);
    for (std::string library; list >> library;) {
        if (library.ends_with("/libcinnabar_crash_preload.so")) continue;
        const char* earlier = std::getenv("LD_PRELOAD");
        const std::string all = earlier == nullptr ? "" : std::string(earlier) + ":";
        if ((":" + all).find(":" + library + ":") == std::string::npos)
            ::setenv("LD_PRELOAD", (all + library).c_str(), 1);
    }
}

// The recording's own variables are left out.
void add_to_environment(const std::string& variables) {
    constexpr std::array<std::string_view, 4> kOwn = {"LSAN_OPTIONS", kFileVariable, kNotesVariable,
                                                      kSectorVariable};
    std::istringstream all(variables);
    for (std::string variable; std::getline(all, variable, '\0');) {
        const std::string name = variable.substr(0, variable.find('='));
        if (name == variable || std::ranges::count(kOwn, name) != 0) continue;
        if (name == "LD_PRELOAD")
            add_preloads(variable.substr(name.size() + 1));
        else
            ::setenv(name.c_str(), &variable[name.size() + 1], 1);
    }
}

void* shared_memory(size_t bytes) {
    void* const memory =
        ::mmap(nullptr, bytes, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    if (memory == MAP_FAILED) throw std::bad_alloc();
    return memory;
}

}  // namespace

// A worker writes it while the search waits for that worker.
struct RecoveryCommand::Shared {
    bool has_opened_an_image = false;
    int status = 0;
    size_t said_bytes = 0;  // They follow this structure.
};

RecoveryCommand::RecoveryCommand(const Commands& commands, Notes notes, std::string environment)
    : commands_(commands),
      notes_(std::move(notes)),
      environment_(std::move(environment)),
      shared_(new (shared_memory(shared_bytes())) Shared) {}

RecoveryCommand::~RecoveryCommand() {
    ::munmap(shared_, shared_bytes());
}

size_t RecoveryCommand::shared_bytes() const {
    return sizeof(Shared) + commands_.said_bytes_max();
}

char* RecoveryCommand::said() const {
    return reinterpret_cast<char*>(shared_ + 1);
}

Result<void> RecoveryCommand::set_input(std::string_view input) {
    const auto file = os::File::open(notes_.path_of(kInput), O_WRONLY | O_CREAT);
    if (!file) return fail(file.error());
    const size_t kept = std::min(input_bytes_, input.size());
    if (auto cut = file->resize(kept); !cut) return cut;
    const auto rest = std::as_bytes(std::span(input.substr(kept)));
    if (auto written = file->write(kept, rest); !written) return written;
    input_bytes_ = input.size();
    return {};
}

int RecoveryCommand::prepare_child() const {
    ::prctl(PR_SET_PDEATHSIG, SIGKILL);  // with the worker, where that one is killed
    add_to_environment(environment_);
    return ::open(notes_.path_of(kInput).c_str(), O_RDONLY | O_CLOEXEC);
}

void RecoveryCommand::become(const std::string& image, int output) const {
    commands_.become_recovery(image, prepare_child(), output);
}

void RecoveryCommand::become_repair(const std::string& image, int output) const {
    commands_.become_repair(image, prepare_child(), output);
}

std::string RecoveryCommand::run(const std::string& image) const {
    int ends[2] = {};
    if (::pipe2(ends, O_CLOEXEC) != 0)
        throw Unavailable("cannot create a pipe to the recovery command");
    const Unmoved unmoved;
    const OpenWatch opened(shared_->has_opened_an_image, image);
    const pid_t child = ::fork();
    if (child == 0) {
        unmoved.end();
        become(image, ends[1]);
    }
    ::close(ends[1]);
    if (child < 0) throw Unavailable("cannot start the recovery command");
    const std::string text = said_by(child, ends[0], commands_.said_bytes_max());
    ::close(ends[0]);
    int status = 0;
    if (::waitpid(child, &status, 0) != child)
        throw Unavailable("cannot wait for the recovery command");
    shared_->status = status;
    shared_->said_bytes = text.copy(said(), commands_.said_bytes_max());
    return commands_.digest_of(last_output());
}

RecoveryOutput RecoveryCommand::last_output() const {
    const int status = shared_->status;
    return {WIFSIGNALED(status),
            WIFSIGNALED(status) ? WTERMSIG(status) : WEXITSTATUS(status),
            {said(), shared_->said_bytes}};
}

bool RecoveryCommand::has_opened_an_image() const {
    return shared_->has_opened_an_image;
}

}  // namespace cinnabar::crash::command

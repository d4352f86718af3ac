// The kinds of breadcrumbs that come with the library: how the system makes each, and takes it
// back.
#include "cinnabar/breadcrumbs.hpp"

#include <fcntl.h>
#include <sys/file.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include <csignal>
#include <fstream>
#include <random>
#include <sstream>
#include <system_error>
#include <utility>

#include "node/manager.hpp"
#include "os/file.hpp"

namespace cinnabar {

namespace {

using Kind = BreadcrumbKind;

tl::unexpected<Error> cannot(const char* verb, const std::string& name) {
    const std::string why = std::generic_category().message(errno);
    return fail(Errc::io, std::string("cannot ") + verb + " '" + name + "': " + why);
}

// Nobody else's, now or later: a note that outlives its breadcrumb removes nothing.
std::string new_name(const Tid& tid) {
    std::random_device random;
    return "cinnabar." + text_of(tid) + "." + std::to_string(uint64_t{random()} << 32 | random());
}

// Its number, when it began, and in which life of the machine. Empty: that cannot be read.
std::string name_of_process(int pid) {
    constexpr int kStartField = 20;  // behind the command, which may hold anything
    std::string stat, start;
    std::getline(std::ifstream("/proc/" + std::to_string(pid) + "/stat"), stat, '\0');
    std::istringstream fields(stat.substr(stat.rfind(')') + 1));
    for (int field = 0; field < kStartField; ++field) fields >> start;
    const std::string boot = os::boot_id();
    return fields && !boot.empty() ? std::to_string(pid) + " since " + start + " of boot " + boot
                                   : "";
}

int end_process(const std::string& name) {
    const int pid = std::atoi(name.c_str());
    const std::string now = name_of_process(pid);
    if (now.empty() && pid > 0 && ::kill(pid, 0) == 0)
        throw std::runtime_error("cannot read /proc to check that it is the same process");
    if (now.empty() || now != name) return 0;
    if (::kill(pid, SIGKILL) != 0) return -1;
    // One of an earlier life has another parent, which waits for it.
    while (::waitpid(pid, nullptr, 0) < 0 && errno == EINTR) continue;
    return 0;
}

// Closed with the last share of it: also where the node closes before the transaction ends.
Result<Breadcrumb> leave_descriptor(node::Trail& trail, const Tid& tid, Kind kind, int descriptor,
                                    std::string what) {
    const std::shared_ptr<int> open(new int(descriptor), [kind](const int* last) {
        // A child may share it.
        if (*last >= 0 && kind == Kind::socket) ::shutdown(*last, SHUT_RDWR);
        if (*last >= 0 && kind == Kind::lock) ::flock(*last, LOCK_UN);
        if (*last >= 0) ::close(*last);
        delete last;
    });
    auto left = trail.leave(tid, ServiceClass::delayed, kind, std::move(what), [open](Ending) {});
    if (!left) *open = -1;
    return left;
}

}  // namespace

void node::reclaim_by_name(BreadcrumbKind kind, const std::string& name) {
    const int result = kind == Kind::temporary_file  ? ::unlink(name.c_str())
                       : kind == Kind::shared_memory ? ::shm_unlink(name.c_str())
                                                     : end_process(name);
    if (result != 0 && errno != ENOENT && errno != ESRCH)
        throw std::system_error(errno, std::generic_category());
}

std::string_view name_of(BreadcrumbKind kind) {
    constexpr std::string_view kNames[] = {
        "memory",         "descriptor",    "socket",        "lock",
        "temporary_file", "shared_memory", "child_process", "user"};
    static_assert(std::size(kNames) == kBreadcrumbKinds);
    return kNames[static_cast<size_t>(kind)];
}

Breadcrumbs::Breadcrumbs(Node& node, const Tid& tid)
    : trail_(node.manager_->participants().resources()), tid_(tid) {}

Result<Breadcrumb> Breadcrumbs::memory(std::shared_ptr<void> object, std::string what) {
    return trail_.leave(tid_, ServiceClass::delayed, Kind::memory, std::move(what),
                        [object = std::move(object)](Ending) {});
}

Result<Breadcrumb> Breadcrumbs::descriptor(int descriptor, std::string what) {
    if (::fcntl(descriptor, F_GETFD) < 0)
        return fail(Errc::invalid_argument, "the descriptor of '" + what + "' is not open");
    return leave_descriptor(trail_, tid_, Kind::descriptor, descriptor, std::move(what));
}

Result<Breadcrumb> Breadcrumbs::socket(int descriptor, std::string what) {
    struct stat status = {};
    if (::fstat(descriptor, &status) != 0 || !S_ISSOCK(status.st_mode))
        return fail(Errc::invalid_argument, "the descriptor of '" + what + "' is not a socket");
    return leave_descriptor(trail_, tid_, Kind::socket, descriptor, std::move(what));
}

Result<Breadcrumb> Breadcrumbs::lock(const std::filesystem::path& file) {
    const int descriptor = os::Descriptor::open(file, O_RDONLY | O_CREAT).release();
    if (descriptor < 0) return cannot("open", file);
    Result<Breadcrumb> left;
    if (::flock(descriptor, LOCK_EX | LOCK_NB) == 0)
        left = leave_descriptor(trail_, tid_, Kind::lock, descriptor, file);
    else if (errno == EWOULDBLOCK)
        left = fail(Errc::locked, "'" + file.string() + "' is locked: try again later");
    else
        left = cannot("lock", file);
    if (!left) ::close(descriptor);
    return left;
}

Result<Breadcrumb> Breadcrumbs::user(std::string what, std::function<void()> handler) {
    node::Trail::Handler told;
    if (handler) told = [handler = std::move(handler)](Ending) { handler(); };
    return trail_.leave(tid_, ServiceClass::delayed, Kind::user, std::move(what), std::move(told));
}

Result<Breadcrumb> Breadcrumbs::temporary_file(const std::filesystem::path& folder) {
    std::error_code error;  // the next life may run in another folder
    const std::string path = std::filesystem::absolute(folder / new_name(tid_), error);
    return trail_.leave_lasting(tid_, Kind::temporary_file, {}, path, [&]() -> Result<void> {
        if (!os::Descriptor::open(path, O_WRONLY | O_CREAT | O_EXCL).valid())
            return cannot("create a file in", folder);
        return {};
    });
}

Result<Breadcrumb> Breadcrumbs::shared_memory(uint64_t bytes) {
    const std::string name = "/" + new_name(tid_);
    return trail_.leave_lasting(tid_, Kind::shared_memory, {}, name, [&]() -> Result<void> {
        const int descriptor = ::shm_open(name.c_str(), O_RDWR | O_CREAT | O_EXCL, 0600);
        if (descriptor < 0) return cannot("create shared memory", name);
        Result<void> sized;
        if (::ftruncate(descriptor, static_cast<off_t>(bytes)) != 0) {
            sized = cannot("resize shared memory", name);
            ::shm_unlink(name.c_str());
        }
        ::close(descriptor);
        return sized;
    });
}

Result<Breadcrumb> Breadcrumbs::child_process(int pid) {
    siginfo_t ignored;
    const std::string name = name_of_process(pid);
    if (name.empty() ||
        ::waitid(P_PID, static_cast<id_t>(pid), &ignored, WEXITED | WNOHANG | WNOWAIT) != 0)
        return fail(Errc::invalid_argument,
                    std::to_string(pid) + " is not a child of this process");
    return trail_.leave_lasting(tid_, Kind::child_process, {}, name);
}

Result<Breadcrumb> Breadcrumbs::lasting(const std::string& kind, const std::string& name) {
    return trail_.leave_lasting(tid_, Kind::user, kind, name);
}

Result<void> Breadcrumbs::reclaim(uint64_t number) {
    return trail_.reclaim(tid_, number);
}

}  // namespace cinnabar

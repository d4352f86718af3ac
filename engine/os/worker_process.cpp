#include "os/worker_process.hpp"

#include <poll.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cstdio>
#include <fstream>
#include <locale>
#include <vector>

namespace cinnabar::os {

namespace {

bool send_bytes(int socket, const void* bytes, size_t length) {
    for (size_t done = 0; done < length;) {
        const ssize_t part = TEMP_FAILURE_RETRY(
            ::send(socket, static_cast<const char*>(bytes) + done, length - done, MSG_NOSIGNAL));
        if (part <= 0) return false;
        done += static_cast<size_t>(part);
    }
    return true;
}

bool receive_bytes(int socket, void* bytes, size_t length) {
    for (size_t done = 0; done < length;) {
        const ssize_t part = TEMP_FAILURE_RETRY(
            ::recv(socket, static_cast<char*>(bytes) + done, length - done, MSG_WAITALL));
        if (part <= 0) return false;
        done += static_cast<size_t>(part);
    }
    return true;
}

}  // namespace

// If a message is cut short, the peer must not wait for its rest.
void Channel::send(std::string_view message) const {
    const uint64_t length = message.size();
    if (!send_bytes(socket_.get(), &length, sizeof length) ||
        !send_bytes(socket_.get(), message.data(), length))
        ::shutdown(socket_.get(), SHUT_WR);
}

std::optional<std::string> Channel::receive() const {
    uint64_t length = 0;
    if (!receive_bytes(socket_.get(), &length, sizeof length)) return std::nullopt;
    std::string message(length, '\0');
    if (!receive_bytes(socket_.get(), message.data(), length)) return std::nullopt;
    return message;
}

Result<WorkerProcess> WorkerProcess::start(const std::function<void(const Channel&)>& body) {
    std::array<int, 2> ends = {};
    if (::socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends.data()) != 0)
        return fail(system_error(errno, "create a socket"));
    Descriptor ours(ends[0]);
    const Channel theirs{Descriptor(ends[1])};
    const pid_t parent = ::getpid();
    std::fflush(nullptr);  // The worker would write buffered output a second time.
    auto process = ChildProcess::fork([&] {
        confine_worker();
        ours = Descriptor(-1);
        if (::getppid() == parent) body(theirs);
    });
    if (!process) return fail(process.error());
    return WorkerProcess(std::move(*process), Channel(std::move(ours)));
}

std::optional<size_t> wait_for_any(std::span<const WorkerProcess* const> workers,
                                   std::chrono::milliseconds time_max) {
    std::vector<pollfd> sockets;
    sockets.reserve(workers.size());
    for (const WorkerProcess* worker : workers)
        sockets.push_back({worker == nullptr ? -1 : worker->channel().descriptor(), POLLIN, 0});
    if (::poll(sockets.data(), sockets.size(), static_cast<int>(time_max.count())) <= 0)
        return std::nullopt;
    return std::ranges::find_if(sockets, [](const pollfd& one) { return one.revents != 0; }) -
           sockets.begin();
}

void confine_worker() {
    ::prctl(PR_SET_PDEATHSIG, SIGKILL);
    const rlimit none = {0, 0};
    ::setrlimit(RLIMIT_CORE, &none);
}

void limit_memory(Memory kind, uint64_t bytes_max) {
    // The first field counts the pages of the address space, and the sixth those of data and stack.
    std::ifstream statm("/proc/self/statm");
    statm.imbue(std::locale::classic());  // In some locales a space separates thousands.
    uint64_t pages = 0;
    for (int field = kind == Memory::data ? 6 : 1; field > 0; --field) statm >> pages;
    const rlim_t used = pages * static_cast<uint64_t>(::getpagesize());
    if (!statm || bytes_max >= RLIM_INFINITY - used) return;
    const rlimit limit = {used + bytes_max, used + bytes_max};
    ::setrlimit(kind == Memory::data ? RLIMIT_DATA : RLIMIT_AS, &limit);
}

}  // namespace cinnabar::os

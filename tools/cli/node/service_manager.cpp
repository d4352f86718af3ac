#include "service_manager.hpp"

#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include <cstddef>
#include <cstdlib>
#include <cstring>

#include "base/escape.hpp"
#include "journal.hpp"
#include "os/file.hpp"

namespace cinnabar::tool {

namespace {

// A manager that does not read its socket must not keep the node from taking signals.
constexpr timeval kNotifyTimeout{.tv_sec = 5, .tv_usec = 0};

// Returns why it has failed, or null. The protocol is that of sd_notify(3).
const char* send_datagram(std::string_view name, const std::string& message) {
    sockaddr_un address{.sun_family = AF_UNIX, .sun_path = {}};
    if ((name[0] != '/' && name[0] != '@') || name.size() >= sizeof address.sun_path)
        return "it must begin with / or @, and have at most 107 bytes";
    name.copy(address.sun_path, name.size());
    // All bytes of an abstract name count, so the length excludes the zeros after it.
    if (name[0] == '@') address.sun_path[0] = '\0';
    const auto length = static_cast<socklen_t>(offsetof(sockaddr_un, sun_path) + name.size());
    const os::Descriptor socket(::socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0));
    const bool is_sent =
        socket.valid() &&
        ::setsockopt(socket.get(), SOL_SOCKET, SO_SNDTIMEO, &kNotifyTimeout, sizeof(timeval)) ==
            0 &&
        TEMP_FAILURE_RETRY(::sendto(socket.get(), message.data(), message.size(), MSG_NOSIGNAL,
                                    reinterpret_cast<const sockaddr*>(&address), length)) >= 0;
    return is_sent ? nullptr : std::strerror(errno);
}

void notify(const std::string& message) {
    const char* const name = std::getenv("NOTIFY_SOCKET");
    if (name == nullptr || *name == '\0') return;
    if (const char* const why = send_datagram(name, message))
        journal().warn("cannot notify the service manager at NOTIFY_SOCKET={}: {}", inert(name),
                       why);
}

}  // namespace

void notify_ready(const std::string& status) {
    notify("READY=1\nSTATUS=" + inert(status));
}

void notify_reloading() {
    const auto now = std::chrono::steady_clock::now().time_since_epoch();  // CLOCK_MONOTONIC
    notify("RELOADING=1\nMONOTONIC_USEC=" + std::to_string(now / std::chrono::microseconds(1)));
}

void notify_stopping(const std::string& status, std::chrono::microseconds time) {
    notify("STOPPING=1\nSTATUS=" + inert(status) +
           "\nEXTEND_TIMEOUT_USEC=" + std::to_string(time.count()));
}

}  // namespace cinnabar::tool

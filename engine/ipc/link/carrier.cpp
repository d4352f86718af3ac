#include "ipc/link/carrier.hpp"

#include <sys/socket.h>

#include <system_error>

namespace cinnabar::ipc {

size_t SocketCarrier::send(std::string_view bytes) {
    const ssize_t sent =
        ::send(socket_.get(), bytes.data(), bytes.size(), MSG_DONTWAIT | MSG_NOSIGNAL);
    return sent < 0 ? 0 : static_cast<size_t>(sent);
}

Result<size_t> SocketCarrier::receive(std::span<char> buffer) {
    const ssize_t received = ::recv(socket_.get(), buffer.data(), buffer.size(), MSG_DONTWAIT);
    if (received > 0) {
        has_received_ = true;
        return static_cast<size_t>(received);
    }
    if (received < 0 && errno == EAGAIN) return 0;
    return fail(
        Errc::unavailable,
        received < 0    ? "the connection has failed: " + std::generic_category().message(errno)
        : has_received_ ? "the other side has closed the connection"
                        : "the other side closed the connection at once: if it serves gRPC, leave "
                          "tcp://, ipc:// or ucx:// out of its address");
}

void SocketCarrier::shut_down(const std::string& /*why*/) {
    ::shutdown(socket_.get(), SHUT_RDWR);
}

// SO_PEERCRED also succeeds for other sockets, with values that mean nothing.
std::optional<uid_t> SocketCarrier::other_user() const {
    const auto read_option = [this](int option, auto& value) {
        socklen_t size = sizeof value;
        return ::getsockopt(socket_.get(), SOL_SOCKET, option, &value, &size) == 0;
    };
    int domain = AF_UNSPEC;
    ucred other = {};
    if (read_option(SO_DOMAIN, domain) && domain == AF_UNIX && read_option(SO_PEERCRED, other))
        return other.uid;
    return {};
}

}  // namespace cinnabar::ipc

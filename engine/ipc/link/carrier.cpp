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

}  // namespace cinnabar::ipc

#include "ipc/link/connector.hpp"

#include <algorithm>
#include <asio/steady_timer.hpp>
#include <deque>
#include <memory>
#include <utility>

namespace cinnabar::ipc {

namespace {

// All attempts begin within the second value, because a session has two seconds for its answer.
constexpr std::chrono::milliseconds kAttemptDelayMax{250}, kAllAttemptsBegin{1000};
constexpr std::chrono::seconds kConnectTimeMax{6};

// Its pending operations own it.
class Connector : public std::enable_shared_from_this<Connector> {
  public:
    Connector(asio::io_context& context, Endpoints endpoints,
              std::function<void(Result<Protocol::socket>)> done)
        : endpoints_(std::move(endpoints)),
          done_(std::move(done)),
          next_(context),
          limit_(context, kConnectTimeMax) {}

    void start() {
        limit_.async_wait([self = shared_from_this()](const asio::error_code& /*cancelled*/) {
            self->finish(fail(Errc::unavailable, "cannot connect: no answer"));
        });
        begin_attempt();
    }

  private:
    void begin_attempt() {
        if (!done_ || sockets_.size() == endpoints_.size()) return;
        const Protocol::endpoint& endpoint = endpoints_[sockets_.size()];
        Protocol::socket& socket = sockets_.emplace_back(next_.get_executor());
        asio::error_code error;
        if (socket.open(endpoint.protocol(), error)) return on_failure(error);
        // The kernel may choose a stopped server's port for this socket. The server can still bind.
        socket.set_option(asio::socket_base::reuse_address(true), error);
        socket.async_connect(endpoint, [self = shared_from_this(), &socket](const auto& result) {
            self->on_result(socket, result);
        });
        next_.expires_after(std::min(kAttemptDelayMax, kAllAttemptsBegin / std::ssize(endpoints_)));
        next_.async_wait([self = shared_from_this()](const asio::error_code& cancelled) {
            if (!cancelled) self->begin_attempt();
        });
    }

    // With the server's port as its own, a socket connects to itself.
    void on_result(Protocol::socket& socket, asio::error_code error) {
        if (!done_) return;
        asio::error_code ignored;
        if (!error && socket.local_endpoint(ignored) == socket.remote_endpoint(ignored)) {
            socket.set_option(asio::socket_base::linger(true, 0), ignored);
            error = asio::error::connection_refused;
        }
        if (!error) return finish(std::move(socket));
        socket.close(ignored);
        on_failure(error);
    }

    void on_failure(const asio::error_code& error) {
        if (++failures_ < endpoints_.size()) return begin_attempt();
        const char* const advice = error == asio::error::no_descriptors ? " (ulimit -n)" : "";
        finish(fail(Errc::unavailable, "cannot connect: " + error.message() + advice));
    }

    void finish(Result<Protocol::socket> result) {
        if (!done_) return;
        next_.cancel();
        limit_.cancel();
        asio::error_code ignored;
        for (Protocol::socket& socket : sockets_) socket.close(ignored);
        std::exchange(done_, nullptr)(std::move(result));
    }

    const Endpoints endpoints_;
    std::function<void(Result<Protocol::socket>)> done_;  // It is empty after its call.
    asio::steady_timer next_, limit_;
    std::deque<Protocol::socket> sockets_;  // One for each attempt that has begun.
    size_t failures_ = 0;
};

}  // namespace

void connect_to_any(asio::io_context& context, Endpoints endpoints,
                    std::function<void(Result<Protocol::socket>)> done) {
    std::make_shared<Connector>(context, std::move(endpoints), std::move(done))->start();
}

}  // namespace cinnabar::ipc

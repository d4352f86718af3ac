#include "health_server.hpp"

#include <asio/io_context.hpp>
#include <asio/ip/tcp.hpp>
#include <asio/read_until.hpp>
#include <asio/steady_timer.hpp>
#include <asio/write.hpp>
#include <deque>
#include <sstream>
#include <thread>

#include "base/escape.hpp"
#include "ipc/session/address.hpp"

namespace cinnabar::tool {

namespace {

using asio::ip::tcp;

constexpr size_t kProbeBytesMax = size_t{16} << 10;
// A further connection replaces the oldest, so idle ones neither block probes nor use up the node's
// descriptors.
constexpr size_t kProbeConnectionsMax = 32;

// The method does not matter, because load balancers also probe with HEAD and OPTIONS.
std::string response_to(const std::string& request, const HealthServer::Check& check) {
    std::string method, target;
    std::istringstream(request) >> method >> target;
    const std::string path = target.substr(0, target.find('?'));
    std::string status = "404 Not Found", body = "the paths are /health and /ready\n";
    if (path == "/health" || path == "/ready") {
        const std::string why = check(path == "/health" ? Probe::health : Probe::ready);
        status = why.empty() ? "200 OK" : "503 Service Unavailable";
        body = why.empty() ? "ok\n" : why + "\n";
    }
    return "HTTP/1.1 " + status +
           "\r\nContent-Type: text/plain\r\nCache-Control: no-store\r\nConnection: close\r\n"
           "Content-Length: " +
           std::to_string(body.size()) + "\r\n\r\n" + (method == "HEAD" ? "" : body);
}

class AsioHealthServer final : public HealthServer {
  public:
    // Throws std::system_error.
    AsioHealthServer(const ipc::DirectAddress& address, Check check)
        : check_(std::move(check)),
          acceptor_(loop_, tcp::resolver(loop_)
                               .resolve(address.host, std::to_string(address.port),
                                        tcp::resolver::numeric_service)
                               .begin()
                               ->endpoint()),
          port_(acceptor_.local_endpoint().port()) {
        accept();
        thread_ = std::thread([this] { loop_.run(); });
    }
    AsioHealthServer(const AsioHealthServer&) = delete;
    AsioHealthServer& operator=(const AsioHealthServer&) = delete;
    ~AsioHealthServer() override {
        loop_.stop();
        thread_.join();
    }

    int port() const override { return port_; }

  private:
    // Its pending operation owns it, so the connection closes after the response or an error.
    struct Exchange {
        tcp::socket socket;
        std::string text;
    };

    void accept() {
        acceptor_.async_accept([this](const asio::error_code& error, tcp::socket socket) {
            if (!error) {
                read(std::make_shared<Exchange>(Exchange{std::move(socket), {}}));
                return accept();
            }
            // Without a free descriptor, the next attempt would fail at once.
            pause_.expires_after(std::chrono::milliseconds(100));
            pause_.async_wait([this](const asio::error_code&) { accept(); });
        });
    }

    void read(const std::shared_ptr<Exchange>& exchange) {
        std::erase_if(open_, [](const auto& one) { return one.expired(); });
        if (open_.size() == kProbeConnectionsMax) {
            asio::error_code ignored;
            (void)open_.front().lock()->socket.close(ignored);
            open_.pop_front();
        }
        open_.push_back(exchange);
        asio::async_read_until(exchange->socket,
                               asio::dynamic_buffer(exchange->text, kProbeBytesMax), "\r\n\r\n",
                               [this, exchange](const asio::error_code& error, size_t) {
                                   if (!error) respond(exchange);
                               });
    }

    void respond(const std::shared_ptr<Exchange>& exchange) {
        exchange->text = response_to(exchange->text, check_);
        asio::async_write(exchange->socket, asio::buffer(exchange->text),
                          [exchange](const asio::error_code&, size_t) {});
    }

    const Check check_;
    asio::io_context loop_;
    tcp::acceptor acceptor_;
    const int port_;
    asio::steady_timer pause_{loop_};
    std::deque<std::weak_ptr<Exchange>> open_;
    std::thread thread_;
};

}  // namespace

Result<std::unique_ptr<HealthServer>> HealthServer::open(const std::string& address, Check check) {
    const std::string failure = "cannot serve the health paths at " + in_quotes(address) + ": ";
    const auto parsed = ipc::parse_direct(std::string(ipc::kTcpScheme) + address);
    if (!parsed)
        return fail(Errc::invalid_argument,
                    failure +
                        "set 'health' to a host and a port from 0 to 65535, such as "
                        "\"localhost:9465\"");
    try {
        return std::make_unique<AsioHealthServer>(*parsed, std::move(check));
    } catch (const std::system_error& error) {
        return fail(Errc::io, failure + error.code().message() +
                                  "; set 'health' to a free HOST:PORT of this machine");
    }
}

}  // namespace cinnabar::tool

#include "ipc/link/direct_link.hpp"

#include <fcntl.h>
#include <netinet/tcp.h>

#include <asio/basic_socket_acceptor.hpp>
#include <asio/io_context.hpp>
#include <asio/ip/tcp.hpp>
#include <asio/ip/v6_only.hpp>
#include <asio/local/stream_protocol.hpp>
#include <asio/post.hpp>
#include <asio/steady_timer.hpp>
#include <list>
#include <map>
#include <set>
#include <utility>

#include "base/memory_shortage.hpp"
#include "base/refused_resource.hpp"
#include "ipc/link/connection.hpp"
#include "ipc/link/connector.hpp"
#include "ipc/link/socket_file.hpp"
#include "ipc/link/ucx_control.hpp"
#include "ipc/session/address.hpp"
#include "ipc/tls/server_check.hpp"
#include "os/thread.hpp"

namespace cinnabar::ipc {

namespace {

// An operator's order, which comes first, has a reason of any usual length.
constexpr uint32_t kFirstPacketBytesMax = 64 << 10;
constexpr std::chrono::milliseconds kPauseAfterFailedAccept{100};
constexpr const char* kShuttingDown = "this node is shutting down";

// Returns nothing if the host is a name.
Endpoints literal_endpoints(const DirectAddress& address) {
    if (!address.path.empty()) return {asio::local::stream_protocol::endpoint(address.path)};
    asio::error_code is_name;
    const asio::ip::address number = asio::ip::make_address(address.host, is_name);
    if (is_name) return {};
    return {asio::ip::tcp::endpoint(number, address.port)};
}

// The name is abstract, so the socket has no file, and ends with its process.
DirectAddress order_socket_address(const std::string& name) {
    constexpr size_t kNameBytesMax = 64;
    return {'\0' + ("cinnabar-orders-" + name.substr(0, kNameBytesMax)), {}};
}

// It may block for long.
Result<Endpoints> look_up(const DirectAddress& address) {
    asio::io_context unused;
    asio::error_code error;
    Endpoints endpoints;
    for (const auto& entry :
         asio::ip::tcp::resolver(unused).resolve(address.host, std::to_string(address.port), error))
        endpoints.emplace_back(entry.endpoint());
    if (error) return fail(Errc::unavailable, "cannot resolve the name: " + error.message());
    return endpoints;
}

// Takes the socket away from Asio, whose thread would otherwise be woken for every packet.
void hand_to(Connection& connection, Protocol::socket& socket) {
    os::Descriptor descriptor = os::Descriptor::adopt(socket.release());
    const int yes = 1;
    ::setsockopt(descriptor.get(), IPPROTO_TCP, TCP_NODELAY, &yes, sizeof yes);
    ::fcntl(descriptor.get(), F_SETFD, FD_CLOEXEC);
    connection.attach(std::make_shared<SocketCarrier>(std::move(descriptor)));
}

}  // namespace

// What the connections at one address are accepted for.
struct Reception {
    Session::Hearer& hearer;
    Connection::OnRefusal on_refusal;
    std::shared_ptr<UcxContext> ucx;  // It is null unless the address begins with ucx://.
};

struct Acceptor {
    Acceptor(asio::io_context& context, Reception its_reception)
        : socket(context), pause(context), reception(std::move(its_reception)) {}
    Acceptor(const Acceptor&) = delete;

    // Throws std::system_error.
    void bind(const Protocol::endpoint& endpoint, bool is_one_of_several = false) {
        socket.open(endpoint.protocol());
        ::fcntl(socket.native_handle(), F_SETFD, FD_CLOEXEC);
        in_child.emplace([descriptor = socket.native_handle()] { ::close(descriptor); });
        socket.set_option(asio::socket_base::reuse_address(true));
        if (is_one_of_several && endpoint.protocol().family() == AF_INET6)
            socket.set_option(asio::ip::v6_only(true));
        socket.bind(endpoint);
        socket.listen();
    }
    // The port is at the same place for IPv4 and IPv6.
    uint16_t port() const {
        const Protocol::endpoint own = socket.local_endpoint();
        return ntohs(reinterpret_cast<const sockaddr_in*>(own.data())->sin_port);
    }

    asio::basic_socket_acceptor<Protocol> socket;
    std::optional<os::ForkCleanup> in_child;  // A child must not keep the address in use.
    asio::steady_timer pause;
    const Reception reception;
    std::optional<SocketFile> file;
};
using Acceptors = std::list<Acceptor>;

// Only Asio's thread uses the objects of Asio, once they are in use.
class DirectLink::Parts {
  public:
    Parts(const Trust& trust, std::string ucx_transports)
        : trust_(trust), seals_(make_seals(trust)), ucx_transports_(std::move(ucx_transports)) {}
    Parts(const Parts&) = delete;
    ~Parts() {
        if (!thread_.joinable()) return;
        asio::post(context_, [this] { context_.stop(); });
        thread_.join();
        std::unique_lock lock(lifetime_->mutex);
        lifetime_->has_ended = true;
        for (const auto& weak : connections_)
            if (const auto connection = weak.lock()) connection->end(kShuttingDown);
        lock.unlock();
        rounds_->await_quiet(lane_set(Lane::link, Lane::handler, Lane::callback));
    }

    const std::shared_ptr<Rounds>& rounds() const { return rounds_; }

    Result<void> start() {
        check_connections();
        return Rounds::with_poller().map([this](std::shared_ptr<Rounds> rounds) {
            rounds_ = std::move(rounds);
            thread_ = os::new_thread([this] {
                const OnMemoryShortage waits(OnMemoryShortage::wait);
                context_.run();
            });
        });
    }

    Result<std::shared_ptr<UcxContext>> ucx() {
        const std::lock_guard lock(ucx_mutex_);
        const os::NoSignals inherited_by_its_threads;
        if (!ucx_) ucx_ = UcxContext::open(ucx_transports_, trust_.is_plain());
        return *ucx_;
    }

    std::shared_ptr<Session> open(const std::string& address, const std::string& name,
                                  Session::Hearer& hearer) {
        const DirectAddress parsed = parse_direct(with_absolute_path(address, folder_)).value();
        const std::string host = parsed.path.empty() ? parsed.host : kHostOfUnixSockets;
        const auto verify = [&trust = trust_, address, name, host](X509& certificate) {
            const std::string configured = trust.expected_at(address);
            return check_server(certificate, configured.empty() ? name : configured, host);
        };
        const PacketStream::Options options{Side::opens, seals_, 0, verify};
        auto session = make_connection(hearer, options, nullptr);
        asio::post(context_, [this, session, options, address, parsed] {
            if (!is_ucx(address)) return resolve(session, parsed);
            const auto context = ucx();
            if (!context) return session->end(context.error().message);
            UcxControl& setup = UcxControl::for_opening(*context, session);
            const auto control = make_connection(setup, options, nullptr);
            setup.hear_begin(control);
            resolve(control, parsed);
        });
        return session;
    }

    std::shared_ptr<Session> open_order_socket(const std::string& name, Session::Hearer& hearer) {
        auto session = make_connection(hearer, {Side::opens, seals_}, nullptr);
        asio::post(context_,
                   [this, session, name] { resolve(session, order_socket_address(name)); });
        return session;
    }

    // Throws std::system_error.
    int listen(const DirectAddress& address, const Reception& reception) {
        const auto bound = std::make_shared<Acceptors>();
        const auto add = [&]() -> Acceptor& { return bound->emplace_back(context_, reception); };
        int port = 0;
        if (address.path.empty()) {
            port = bind_all(address, add, *bound);
        } else if (const bool is_abstract = address.path.front() == '\0'; is_abstract) {
            add().bind(literal_endpoints(address).front());
        } else {
            clear_socket_path(address.path);
            add().bind(literal_endpoints(address).front());
            bound->back().file.emplace(address.path);
        }
        asio::post(context_, [this, bound] {
            for (Acceptor& acceptor : *bound) accept(acceptor);
            acceptors_.splice(acceptors_.end(), *bound);
        });
        return port;
    }

  private:
    // A lookup cannot be cancelled, so its thread may outlive the link.
    struct Lifetime {
        std::mutex mutex;
        bool has_ended = false;
    };

    // A name may have several addresses, of which this machine need not have all.
    template <class Add>
    int bind_all(const DirectAddress& address, const Add& add, Acceptors& bound) {
        uint16_t port = address.port;
        std::set<asio::ip::address> hosts;
        if (address.host == "*")  // The resolver would answer with the loopback addresses.
            hosts = {asio::ip::address_v4::any(), asio::ip::address_v6::any()};
        else
            for (const auto& entry : asio::ip::tcp::resolver(context_).resolve(address.host, "0"))
                hosts.insert(entry.endpoint().address());
        for (size_t left = hosts.size(); const asio::ip::address& host : hosts) {
            --left;
            try {
                add().bind(asio::ip::tcp::endpoint(host, port), hosts.size() > 1);
                port = bound.back().port();
            } catch (const std::system_error& error) {
                bound.pop_back();
                if (error.code() == asio::error::address_in_use || (left == 0 && bound.empty()))
                    throw;
            }
        }
        return port;
    }

    void accept(Acceptor& acceptor) {
        acceptor.socket.async_accept([this, &acceptor](const asio::error_code& error,
                                                       Protocol::socket socket) {
            if (error) {
                const std::string why =
                    "cannot accept it (" + error.message() + "): check ulimit -n";
                acceptor.reception.on_refusal(fail(Errc::over_limit, why).value());
                acceptor.pause.expires_after(kPauseAfterFailedAccept);
                return acceptor.pause.async_wait([this, &acceptor](auto) { accept(acceptor); });
            }
            accept(acceptor);
            const Reception& reception = acceptor.reception;
            const auto session = [this, reception] {
                return begin_accepted(reception.hearer, reception);
            };
            hand_to(reception.ucx ? *begin_accepted(UcxControl::for_accepting(
                                                        reception.ucx, session, reception.hearer),
                                                    reception)
                                  : *session(),
                    socket);
        });
    }

    std::shared_ptr<Connection> begin_accepted(Session::Hearer& hearer,
                                               const Reception& reception) {
        auto connection = make_connection(hearer, {Side::answers, seals_, kFirstPacketBytesMax},
                                          reception.on_refusal);
        hearer.hear_begin(connection);
        return connection;
    }

    std::shared_ptr<Connection> make_connection(Session::Hearer& hearer,
                                                const PacketStream::Options& options,
                                                const Connection::OnRefusal& on_refusal) {
        auto connection = std::make_shared<Connection>(*rounds_, hearer, options, on_refusal);
        const std::lock_guard lock(lifetime_->mutex);
        connections_.push_back(connection);
        if (lifetime_->has_ended) connection->end(kShuttingDown);
        return connection;
    }

    // Asio would resolve all names in one thread, where a slow one holds up the others.
    void resolve(const std::shared_ptr<Connection>& connection, const DirectAddress& address) {
        if (const Endpoints literal = literal_endpoints(address); !literal.empty())
            return connect(connection, literal);
        const auto [entry, is_new] = resolving_.try_emplace({address.host, address.port});
        entry->second.remove_if(std::mem_fn(&std::weak_ptr<Connection>::expired));
        entry->second.push_back(connection);
        if (!is_new) return;
        const auto started = catch_refusal("resolve a name", [&] {
            os::new_thread([this, lifetime = lifetime_, address] {
                const OnMemoryShortage waits(OnMemoryShortage::wait);
                const Result<Endpoints> found = look_up(address);
                const std::lock_guard lock(lifetime->mutex);
                if (!lifetime->has_ended)
                    asio::post(context_, [this, address, found] { on_resolved(address, found); });
            }).detach();
            return Result<void>();
        });
        if (!started) on_resolved(address, fail(started.error()));
    }

    void on_resolved(const DirectAddress& address, const Result<Endpoints>& found) {
        const auto waiting = resolving_.extract({address.host, address.port});
        for (const auto& weak : waiting.mapped())
            if (const auto connection = weak.lock())
                found ? connect(connection, *found) : connection->end(found.error().message);
    }

    void connect(const std::shared_ptr<Connection>& connection, const Endpoints& endpoints) {
        connect_to_any(context_, endpoints, [connection](Result<Protocol::socket> socket) {
            socket ? hand_to(*connection, *socket) : connection->end(socket.error().message);
        });
    }

    void check_connections() {
        const std::lock_guard lock(lifetime_->mutex);
        connections_.remove_if([](const std::weak_ptr<Connection>& weak) {
            const auto connection = weak.lock();
            return !connection || !connection->check_alive();
        });
        each_second_.expires_after(std::chrono::seconds(1));
        each_second_.async_wait([this](const asio::error_code&) { check_connections(); });
    }

    const Trust& trust_;
    const std::shared_ptr<Seals> seals_;
    const std::string ucx_transports_;
    const std::string folder_ = working_folder();
    std::mutex ucx_mutex_;
    std::optional<Result<std::shared_ptr<UcxContext>>> ucx_;
    const std::shared_ptr<Lifetime> lifetime_ = std::make_shared<Lifetime>();
    std::list<std::weak_ptr<Connection>> connections_;  // The mutex of `lifetime_` guards it.
    std::shared_ptr<Rounds> rounds_;
    asio::io_context context_;
    asio::steady_timer each_second_{context_};
    Acceptors acceptors_;
    // By host and port: the connections that wait for a lookup.
    std::map<std::pair<std::string, uint16_t>, std::list<std::weak_ptr<Connection>>> resolving_;
    std::thread thread_;
};

DirectLink::DirectLink(std::unique_ptr<Parts> parts) : parts_(std::move(parts)) {}
DirectLink::~DirectLink() = default;

Result<std::unique_ptr<DirectLink>> DirectLink::start(const Trust& trust,
                                                      std::string ucx_transports) {
    try {
        auto parts = std::make_unique<Parts>(trust, std::move(ucx_transports));
        if (auto started = parts->start(); !started) return fail(std::move(started.error()));
        return std::unique_ptr<DirectLink>(new DirectLink(std::move(parts)));
    } catch (const std::system_error& error) {
        return fail(os::system_error(error.code().value(), "start the direct link"));
    }
}

const std::shared_ptr<Rounds>& DirectLink::rounds() const {
    return parts_->rounds();
}

Result<void> DirectLink::check_ucx() {
    return parts_->ucx().map([](const auto& /*context*/) {});
}

std::unique_ptr<Dialer> DirectLink::dialer(const std::string& address, const std::string& name) {
    class DirectDialer final : public Dialer {
      public:
        DirectDialer(Parts& parts, std::string address, std::string name)
            : parts_(parts), address_(std::move(address)), name_(std::move(name)) {}
        std::shared_ptr<Session> open(Session::Hearer& hearer) override {
            return parts_.open(address_, name_, hearer);
        }

      private:
        Parts& parts_;
        const std::string address_, name_;
    };
    return std::make_unique<DirectDialer>(*parts_, address, name);
}

std::shared_ptr<Session> DirectLink::failed_session(Session::Hearer& hearer,
                                                    const std::string& why) {
    auto session =
        std::make_shared<Connection>(*parts_->rounds(), hearer, PacketStream::Options(), nullptr);
    session->end(why);
    return session;
}

Result<int> DirectLink::listen(const std::string& address, Session::Hearer& hearer,
                               const std::function<void(const Error&)>& on_refusal) {
    const auto ucx = is_ucx(address) ? parts_->ucx() : nullptr;
    if (!ucx) return fail(ucx.error());
    try {
        return parts_->listen(parse_direct(address).value(), {hearer, on_refusal, *ucx});
    } catch (const std::system_error& error) {
        const bool is_in_use = error.code() == asio::error::address_in_use;
        return fail(Errc::io, "cannot serve at " + address + ": " +
                                  (is_in_use ? "the address is in use" : error.code().message()));
    }
}

Result<void> DirectLink::listen_for_orders(const std::string& name, Session::Hearer& hearer,
                                           const std::function<void(const Error&)>& on_refusal) {
    try {
        parts_->listen(order_socket_address(name), {hearer, on_refusal, nullptr});
        return {};
    } catch (const std::system_error& error) {
        return fail(os::system_error(
            error.code().value(), "open the Unix socket that operators need without certificates"));
    }
}

std::shared_ptr<Session> DirectLink::open_order_socket(const std::string& name,
                                                       Session::Hearer& hearer) {
    return parts_->open_order_socket(name, hearer);
}

}  // namespace cinnabar::ipc

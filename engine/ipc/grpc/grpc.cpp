#include "cinnabar/grpc.hpp"

#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include <atomic>
#include <utility>

#include "base/refused_resource.hpp"
#include "ipc/etcd/register_driver.hpp"
#include "ipc/etcd/registration.hpp"
#include "ipc/grpc/calls.hpp"
#include "ipc/grpc/headroom.hpp"
#include "ipc/grpc/operator.hpp"
#include "ipc/session/hand_overs.hpp"
#include "ipc/session/peers.hpp"
#include "ipc/tls/trust.hpp"
#include "node/opening.hpp"

namespace cinnabar {

namespace ipc {

namespace {

// Of all channels and of the server. A call goes to one node, once; one server has an address; and
// who is silent for some seconds is lost.
constexpr std::pair<const char*, int> kArguments[] = {
    {GRPC_ARG_ENABLE_RETRIES, 0},
    {GRPC_ARG_ALLOW_REUSEPORT, 0},
    {GRPC_ARG_ENABLE_HTTP_PROXY, 0},
    {GRPC_ARG_INITIAL_RECONNECT_BACKOFF_MS, 100},
    {GRPC_ARG_MAX_RECONNECT_BACKOFF_MS, 100},
    {GRPC_ARG_DNS_MIN_TIME_BETWEEN_RESOLUTIONS_MS, 500},
    {GRPC_ARG_KEEPALIVE_TIME_MS, 2000},
    {GRPC_ARG_KEEPALIVE_TIMEOUT_MS, 3000},
    {GRPC_ARG_KEEPALIVE_PERMIT_WITHOUT_CALLS, 1},
    {GRPC_ARG_HTTP2_MAX_PINGS_WITHOUT_DATA, 0},
    {GRPC_ARG_HTTP2_MIN_RECV_PING_INTERVAL_WITHOUT_DATA_MS, 1000},
    {GRPC_ARG_MAX_METADATA_SIZE, static_cast<int>(2 * kTagBytesMax)},
};

// gRPC would take the socket's name from who serves there.
bool is_served_socket(std::string_view address) {
    sockaddr_un name = {.sun_family = AF_UNIX, .sun_path = {}};
    if (!address.starts_with("unix:")) return false;
    address.substr(5).copy(name.sun_path, sizeof name.sun_path - 1);
    const int probe = ::socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    const bool answers =
        ::connect(probe, reinterpret_cast<sockaddr*>(&name), sizeof name) == 0 || errno == EAGAIN;
    ::close(probe);
    return answers;
}

}  // namespace

// ServerBuilder can replace its list of interceptors, but has no call that reads or extends it. An
// explicit instantiation may name a private member; if gRPC renames it, this stops compiling.
using ServerInterceptors =
    std::vector<std::unique_ptr<grpc::experimental::ServerInterceptorFactoryInterface>>;
ServerInterceptors& interceptors_of(grpc::ServerBuilder& builder);
template <ServerInterceptors grpc::ServerBuilder::*kList>
struct InterceptorAccess {
    friend ServerInterceptors& interceptors_of(grpc::ServerBuilder& builder) {
        return builder.*kList;
    }
};
template struct InterceptorAccess<&grpc::ServerBuilder::interceptor_creators_>;

// The parts of a connected node, in the order in which they need each other.
class Connected final : public node::Transport {
  public:
    Connected(const GrpcOptions& options, Trust trust, std::unique_ptr<RegisterDriver> driver)
        : add_arguments_(options.channel_arguments),
          register_(std::move(driver)),
          trust_(std::move(trust)),
          peers_(std::make_shared<Peers>(options, connect(), trust_,
                                         std::bind_front(&HandOvers::on_message, &hand_overs_))),
          sessions_(*peers_, trust_),
          calls_(*peers_, trust_) {
        for (const std::string& address : options.peers) {
            std::vector<std::unique_ptr<grpc::experimental::ClientInterceptorFactoryInterface>>
                tagging;
            tagging.push_back(calls_.client_side(address));
            channels_[address] = grpc::experimental::CreateCustomChannelWithInterceptors(
                address, trust_.for_channels_at(address), arguments(), std::move(tagging));
        }
    }
    // First nobody calls any more, then nobody is there, then the node ends.
    ~Connected() override {
        if (!node_) return;
        hand_overs_.close();
        calls_.close();
        manager_->acks().flush();
        peers_->close();
        if (server_) server_->Shutdown(std::chrono::system_clock::now());
        server_.reset();
        if (register_) register_->close();
        node_.reset();
    }

    // Sticks to the server that the transaction has called: it holds what was done so far.
    std::shared_ptr<grpc::Channel> channel_to_one_of(const std::vector<std::string>& servers) {
        const Tid tid = current_tid();
        std::vector<std::string> here;
        for (const std::string& server : servers) {
            const auto peer = peers_->find(server);
            if (!peer) continue;
            if (tid && manager_->has_called(tid, peer->life.node)) return channel(server);
            if (!peers_->is_draining(peer->life.node)) here.push_back(server);
        }
        return here.empty() ? nullptr : channel(here[next_server_++ % here.size()]);
    }

    static Result<std::unique_ptr<Connected>> make(const GrpcOptions& options, NodeId self,
                                                   const CertificateWatcher::Notify& notify) {
        auto trust = Trust::make(options, notify);
        if (!trust) return fail(std::move(trust.error()));
        if (auto own = trust->check_own(self); !own) return fail(own.error());
        for (const std::string& address : options.peers)
            if (auto right = trust->check_address(address); !right) return fail(right.error());
        auto driver = options.etcd ? RegisterDriver::make(*options.etcd) : nullptr;
        if (!driver) return fail(std::move(driver.error()));
        return std::make_unique<Connected>(options, std::move(*trust), std::move(*driver));
    }

    Result<void> begin(std::unique_ptr<node::Manager> manager, const GrpcOptions& options,
                       bool is_restored) {
        const auto forward = [this](NodeId to, const commit::Message& message) {
            peers_->send({to, message});
        };
        if (auto done = register_ ? register_->open(*manager, is_restored, forward)
                                  : leave_register(manager->node_log(), is_restored);
            !done)
            return done;
        manager_ = manager.get();
        node_ = node::Manager::face(std::move(manager));
        operator_ = make_operator_service(*node_, *manager_, trust_);
        calls_.open(*manager_, early_votes(options));
        peers_->open(*manager_, register_ ? register_->register_id() : 0);
        return {};
    }

    Result<int> serve(grpc::ServerBuilder& builder, const std::string& address) {
        if (auto right = trust_.check_address(address); !right) return fail(right.error());
        if (server_) return fail(Errc::invalid_argument, "this node is already serving");
        if (is_served_socket(address))
            return fail(Errc::io, "cannot serve at " + address + ": the address is in use");
        if (!trust_.is_plain()) trust_.for_server()->SetAuthMetadataProcessor(calls_.doorkeeper());
        ServerInterceptors& interceptors = interceptors_of(builder);
        interceptors.insert(interceptors.begin(), calls_.server_side());
        builder.RegisterService(&sessions_);
        builder.RegisterService(operator_.get());
        for (const auto& [name, value] : kArguments) builder.AddChannelArgument(name, value);
        int port = 0;
        builder.AddListeningPort(address, trust_.for_server(), &port);
        peers_->serves();
        server_ = builder.BuildAndStart();
        if (!server_)
            return fail(Errc::io,
                        "cannot serve at " + address +
                            ": the address is in use, or is not an address of this machine");
        return port;
    }

    Node& node() { return *node_; }
    node::Manager& manager() { return *manager_; }
    HandOvers& hand_overs() { return hand_overs_; }
    const Trust& trust() const { return trust_; }
    const Peers& peers() const { return *peers_; }
    bool can_coordinate() const { return manager_->can_coordinate(); }
    const Calls& calls() const { return calls_; }
    std::shared_ptr<grpc::Channel> channel(const std::string& address) const {
        const auto found = channels_.find(address);
        return found == channels_.end() ? nullptr : found->second;
    }

  private:
    grpc::ChannelArguments arguments() const {
        grpc::ChannelArguments arguments;
        for (const auto& [name, value] : kArguments) arguments.SetInt(name, value);
        // Its calls and sessions share connections, and those of other nodes of the process do not.
        arguments.SetString("cinnabar.node", name_);
        if (add_arguments_) add_arguments_(arguments);  // Of two values, gRPC takes the first.
        return arguments;
    }
    // Where a force costs more than a message, one for each call is too many.
    Calls::EarlyVotes early_votes(const GrpcOptions& options) const {
        const Log* log = manager_->node_log().log();
        const bool is_slow = log != nullptr && log->medium().domain == Domain::page;
        const EarlyVote usual =
            options.early_vote.value_or(is_slow ? EarlyVote::off : EarlyVote::leaf);
        return [usual, some = options.early_votes](std::string_view path) {
            const auto found = some.find(path);
            return found == some.end() ? usual : found->second;
        };
    }
    Peers::Connect connect() const {
        return [this](const std::string& address) {
            return grpc::CreateCustomChannel(address, trust_.for_channels_at(address), arguments());
        };
    }

    uint64_t draw_key() override { return draw_secret(); }
    uint64_t proof_of(uint64_t key, NodeId sender) const override {
        return proof_of_key(key, sender);
    }
    void drains() override { peers_->drains(); }
    void give_up(NodeId node) override { peers_->give_up(node); }
    void send(NodeId to, const commit::Message& message, uint64_t key) override {
        if (to == kEtcdNode) return register_->send(message);
        // A prepared node without etcd cannot follow the referral, so this node asks for it.
        const auto* referral = std::get_if<commit::Unanswered>(&message);
        if (referral != nullptr && referral->coordinator && to.has_log())
            if (const auto peer = peers_->find(to); peer && peer->register_id == 0)
                return register_->inquire_for(to, {referral->tid, referral->coordinator, true});
        peers_->send({to, message, key});
    }
    void reply(const commit::CallTag& call, const commit::ReplyTag& tag) override {
        calls_.reply(call, tag);
    }

    const std::string name_ = std::to_string(draw_secret());
    const std::function<void(grpc::ChannelArguments&)> add_arguments_;
    const std::unique_ptr<RegisterDriver> register_;  // It is null without etcd.
    const Trust trust_;
    HandOvers hand_overs_;
    const std::shared_ptr<Peers> peers_;
    SessionService sessions_;
    Calls calls_;
    std::map<std::string, std::shared_ptr<grpc::Channel>> channels_;
    std::atomic<size_t> next_server_ = 0;
    std::unique_ptr<Node> node_;
    node::Manager* manager_ = nullptr;
    std::unique_ptr<grpc::Service> operator_;
    std::unique_ptr<grpc::Server> server_;
};

}  // namespace ipc

grpc::Status status_of(const Error& error) {
    switch (error.code) {
        case Errc::over_limit: return {grpc::StatusCode::RESOURCE_EXHAUSTED, error.message};
        case Errc::unavailable: return {grpc::StatusCode::UNAVAILABLE, error.message};
        case Errc::permission: return {grpc::StatusCode::PERMISSION_DENIED, error.message};
        default: return {grpc::StatusCode::ABORTED, error.message};
    }
}

GrpcNode::GrpcNode(std::unique_ptr<ipc::Connected> parts) : parts_(std::move(parts)) {}
GrpcNode::~GrpcNode() = default;

Result<std::unique_ptr<GrpcNode>> GrpcNode::open(const std::filesystem::path& path,
                                                 const NodeOptions& options,
                                                 const GrpcOptions& calls) {
    return make(calls, options.id, options,
                [&](const node::Surroundings& around, const ipc::Trust&) {
                    return node::open_manager(path, options, around);
                });
}

Result<std::unique_ptr<GrpcNode>> GrpcNode::open_without_log(const NodeOptions& options,
                                                             const GrpcOptions& calls) {
    return make(calls, {NodeId::kWithoutLog}, options,
                [&](const node::Surroundings& around, const ipc::Trust& trust) {
                    return node::open_manager_without_log(trust.life_without_log(), options,
                                                          around);
                });
}

template <class Open>
Result<std::unique_ptr<GrpcNode>> GrpcNode::make(const GrpcOptions& calls, NodeId self,
                                                 const NodeOptions& options, const Open& open) {
    if (auto enough = ipc::check_headroom(); !enough) return fail(std::move(enough.error()));
    return catch_refusal("open the node", [&]() -> Result<std::unique_ptr<GrpcNode>> {
        auto parts = ipc::Connected::make(calls, self, options.on_notice);
        if (!parts) return fail(std::move(parts.error()));
        node::Surroundings surroundings{.transport = parts->get(),
                                        .decision_register = calls.etcd ? kEtcdNode : NodeId{},
                                        .can_coordinate = calls.can_coordinate};
        if (calls.on_handed_over)
            surroundings.on_handed_over = [take = calls.on_handed_over,
                                           &connected = **parts](node::Branch& branch) {
                connected.hand_overs().receive([&] { take(connected.manager().adopt(branch)); });
            };
        auto manager = open(surroundings, (*parts)->trust());
        if (!manager) return fail(std::move(manager.error()));
        if (auto begun = (*parts)->begin(std::move(*manager), calls, options.restored); !begun)
            return fail(std::move(begun.error()));
        return std::unique_ptr<GrpcNode>(new GrpcNode(std::move(*parts)));
    });
}

Node& GrpcNode::node() {
    return parts_->node();
}
Result<int> GrpcNode::serve(grpc::ServerBuilder& builder, const std::string& address) {
    return parts_->serve(builder, address);
}
std::shared_ptr<grpc::Channel> GrpcNode::channel(const std::string& address) const {
    return parts_->channel(address);
}
std::shared_ptr<grpc::Channel> GrpcNode::channel_to_one_of(
    const std::vector<std::string>& servers) const {
    return parts_->channel_to_one_of(servers);
}
Result<void> GrpcNode::wait_for(const std::string& address, std::chrono::milliseconds time) const {
    return parts_->peers().wait_for(address, time);
}
Result<Tid> GrpcNode::current(const grpc::ServerContextBase& context) const {
    return parts_->calls().current(context);
}
Result<Tid> GrpcNode::client(const grpc::ServerContextBase& context) const {
    return parts_->calls().client(context);
}

Result<void> GrpcNode::hand_over(Transaction& transaction, const std::string& address) {
    if (!channel(address)) return wait_for(address, {});
    return parts_->hand_overs().run(parts_->manager(), parts_->peers(), transaction, address);
}

Result<Transaction> GrpcNode::begin_at(const std::string& coordinator,
                                       std::optional<std::chrono::milliseconds> deadline) {
    if (parts_->can_coordinate())
        return fail(Errc::invalid_argument,
                    "this node coordinates its own transactions: use Node::begin");
    if (!channel(coordinator)) return fail(wait_for(coordinator, {}).error());
    if (const auto peer = parts_->peers().find(coordinator); peer && !peer->can_coordinate)
        return fail(Errc::invalid_argument,
                    "the node at '" + coordinator + "' does not coordinate for others");
    Transaction transaction = node().begin(deadline);
    const Attachment attached(transaction.tid());
    grpc::ClientContext context;
    v1::Nothing nothing;
    const grpc::Status status =
        v1::Peer::NewStub(channel(coordinator))->Join(&context, {}, &nothing);
    if (status.ok()) return transaction;
    const bool is_limit = status.error_code() == grpc::StatusCode::RESOURCE_EXHAUSTED;
    return fail(is_limit ? Errc::over_limit : Errc::unavailable, status.error_message());
}

}  // namespace cinnabar

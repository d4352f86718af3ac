#include "ipc/grpc/grpc_link.hpp"

#include <utility>

#include "ipc/direct/direct_link.hpp"
#include "ipc/grpc/operator.hpp"
#include "ipc/session/address.hpp"

namespace cinnabar::ipc {

namespace {

// These apply to all channels and to the server. A call goes to one node, once. An address has one
// server. A peer that is silent for five seconds is lost.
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

GrpcLink::GrpcLink(const RpcOptions& options, Peers& peers, const CallTags& tags,
                   const Trust& trust)
    : peers_(peers),
      tags_(tags),
      trust_(trust),
      add_arguments_(options.channel_arguments),
      sessions_(peers, trust),
      calls_(peers, tags, trust) {
    for (const std::string& address : options.peers) {
        if (is_direct(address)) continue;
        std::vector<std::unique_ptr<grpc::experimental::ClientInterceptorFactoryInterface>> tagging;
        tagging.push_back(calls_.client_side(address));
        channels_[address] = grpc::experimental::CreateCustomChannelWithInterceptors(
            address, trust_.for_channels_at(address), arguments(), std::move(tagging));
    }
}

grpc::ChannelArguments GrpcLink::arguments() const {
    grpc::ChannelArguments arguments;
    for (const auto& [name, value] : kArguments) arguments.SetInt(name, value);
    // Its calls and sessions share connections, and those of other nodes of the process do not.
    arguments.SetString("cinnabar.node", name_);
    if (add_arguments_) add_arguments_(arguments);  // Of two values, gRPC takes the first.
    return arguments;
}

std::unique_ptr<Dialer> GrpcLink::dialer(const std::string& address) const {
    return make_dialer(
        grpc::CreateCustomChannel(address, trust_.for_channels_at(address), arguments()));
}

std::shared_ptr<grpc::Channel> GrpcLink::channel(const std::string& address) const {
    const auto found = channels_.find(address);
    return found == channels_.end() ? nullptr : found->second;
}

// A transaction stays with the server that it has called, which holds its work so far.
std::shared_ptr<grpc::Channel> GrpcLink::channel_to_one_of(
    const std::vector<std::string>& servers) {
    const Tid tid = current_tid();
    std::vector<std::string> here;
    for (const std::string& server : servers) {
        const auto peer = peers_.find(server);
        if (!peer || is_direct(server)) continue;
        if (tid && tags_.manager().has_called(tid, peer->life.node)) return channel(server);
        if (!peers_.is_draining(peer->life.node)) here.push_back(server);
    }
    return here.empty() ? nullptr : channel(here[next_server_++ % here.size()]);
}

Result<void> GrpcLink::join(const std::string& address) const {
    grpc::ClientContext context;
    v1::Nothing nothing;
    const grpc::Status status = v1::Peer::NewStub(channel(address))->Join(&context, {}, &nothing);
    return result_of_status(status);
}

Result<int> GrpcLink::serve(grpc::ServerBuilder& builder, const std::string& address, Node& node) {
    if (auto right = trust_.check_address(address); !right) return fail(right.error());
    if (is_direct(address))
        return fail(Errc::invalid_argument,
                    "gRPC cannot serve at '" + address + "': pass it to RpcNode::serve");
    if (server_) return fail(Errc::invalid_argument, "this node is already serving");
    // gRPC would take the socket's name from the process that serves there.
    if (address.starts_with("unix:") && is_served_socket(address.substr(5)))
        return fail(Errc::io, "cannot serve at " + address + ": the address is in use");
    if (!trust_.is_plain()) trust_.for_server()->SetAuthMetadataProcessor(calls_.doorkeeper());
    ServerInterceptors& interceptors = interceptors_of(builder);
    interceptors.insert(interceptors.begin(), calls_.server_side());
    if (!operator_) operator_ = make_operator_service(node, tags_.manager(), trust_);
    builder.RegisterService(&sessions_);
    builder.RegisterService(operator_.get());
    for (const auto& [name, value] : kArguments) builder.AddChannelArgument(name, value);
    int port = 0;
    builder.AddListeningPort(address, trust_.for_server(), &port);
    peers_.serves();
    server_ = builder.BuildAndStart();
    if (server_) return port;
    return fail(Errc::io, "cannot serve at " + address +
                              ": the address is in use, or is not an address of this machine");
}

void GrpcLink::stop_serving() {
    if (server_) server_->Shutdown(std::chrono::system_clock::now());
    server_.reset();
}

}  // namespace cinnabar::ipc

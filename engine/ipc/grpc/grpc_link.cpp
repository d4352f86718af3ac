#include "ipc/grpc/grpc_link.hpp"

#include <unistd.h>

#include <utility>

#include "cinnabar/grpc.hpp"
#include "ipc/operator.grpc.pb.h"
#include "ipc/session/address.hpp"
#include "os/thread.hpp"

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

// It is synchronous, because an order may call participants.
class OperatorService final : public v1::Operator::Service {
  public:
    explicit OperatorService(GrpcHost& host) : host_(host) {}

  private:
    grpc::Status Obey(grpc::ServerContext* context, const v1::Order* order,
                      v1::Obeyed* out) override {
        const auto answer =
            host_.obey(context->peer(), identity_of(context->auth_context().get()), *order);
        if (!answer) out->set_error(static_cast<int32_t>(answer.error().code));
        out->set_text(answer ? *answer : answer.error().message);
        return grpc::Status::OK;
    }

    GrpcHost& host_;
};

// gRPC removes its socket's name when it stops, even if a successor has taken that name. So it is
// given a draft name, where there is room for one.
std::string draft_of(const std::string& path) {
    const std::string draft = path + "." + std::to_string(draw_secret() % 1'000'000);
    return draft.size() <= kSocketPathBytesMax && draft.find('%') == std::string::npos ? draft : "";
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

GrpcEndpoint::GrpcEndpoint(const RpcOptions& options, GrpcHost& host, const Trust& trust)
    : host_(host),
      trust_(trust),
      add_arguments_(options.channel_arguments),
      sessions_(host.hearer(), trust),
      calls_(host, trust) {
    for (const std::string& address : options.peers) {
        if (is_direct(address)) continue;
        if (const std::string name = trust.expected_at(address); !name.empty())
            for_named_peers_[address] = credentials_.for_channels(name);
        std::vector<std::unique_ptr<grpc::experimental::ClientInterceptorFactoryInterface>> tagging;
        tagging.push_back(calls_.client_side(address));
        channels_[address] = grpc::experimental::CreateCustomChannelWithInterceptors(
            with_absolute_path(address, folder_), credentials_at(address), arguments_for(address),
            std::move(tagging));
    }
}

grpc::ChannelArguments GrpcEndpoint::arguments_for(const std::string& address) const {
    grpc::ChannelArguments arguments;
    for (const auto& [name, value] : kArguments) arguments.SetInt(name, value);
    // Its calls and sessions share connections, and those of other nodes of the process do not.
    arguments.SetString("cinnabar.node", name_);
    if (add_arguments_) add_arguments_(arguments);  // Of two values, gRPC takes the first.
    name_host(address, arguments);
    return arguments;
}

std::shared_ptr<grpc::ChannelCredentials> GrpcEndpoint::credentials_at(
    const std::string& address) const {
    const auto named = for_named_peers_.find(address);
    return named == for_named_peers_.end() ? for_any_peer_ : named->second;
}

std::unique_ptr<Dialer> GrpcEndpoint::dialer(const std::string& address) const {
    return make_dialer(grpc::CreateCustomChannel(with_absolute_path(address, folder_),
                                                 credentials_at(address), arguments_for(address)));
}

std::shared_ptr<grpc::Channel> GrpcEndpoint::channel(const std::string& address) const {
    const auto found = channels_.find(address);
    return found == channels_.end() ? nullptr : found->second;
}

Result<void> GrpcEndpoint::join(const std::string& address) const {
    grpc::ClientContext context;
    v1::Nothing nothing;
    const grpc::Status status = v1::Peer::NewStub(channel(address))->Join(&context, {}, &nothing);
    return result_of_status(status);
}

Result<int> GrpcEndpoint::serve(const std::string& address) {
    const os::NoSignals inherited_by_its_threads;
    grpc::ServerBuilder builder;
    return serve(builder, address);
}

Result<int> GrpcEndpoint::serve(grpc::ServerBuilder& builder, const std::string& address) {
    if (auto right = trust_.check_address(address); !right) return fail(right.error());
    if (is_direct(address))
        return fail(Errc::invalid_argument,
                    "gRPC cannot serve at '" + address + "': pass it to RpcNode::serve");
    if (server_) return fail(Errc::invalid_argument, "this node is already serving");
    const auto in_use = [&] {
        return fail(Errc::io, "cannot serve at " + address + ": the address is in use");
    };
    const std::string path = address.starts_with("unix:") ? address.substr(5) : "";
    if (!path.empty() && !clear_socket_path(path)) return in_use();
    const std::string draft = path.empty() ? "" : draft_of(path);
    const auto credentials = credentials_.for_server();
    if (!trust_.is_plain()) credentials->SetAuthMetadataProcessor(calls_.doorkeeper());
    ServerInterceptors& interceptors = interceptors_of(builder);
    interceptors.insert(interceptors.begin(), calls_.server_side());
    if (!operator_) operator_ = std::make_unique<OperatorService>(host_);
    builder.RegisterService(&sessions_);
    builder.RegisterService(operator_.get());
    for (const auto& [name, value] : kArguments) builder.AddChannelArgument(name, value);
    int port = 0;
    builder.AddListeningPort(!draft.empty()              ? "unix:" + draft
                             : address.starts_with("*:") ? "[::]" + address.substr(1)
                                                         : address,
                             credentials, &port);
    host_.on_serving();
    server_ = builder.BuildAndStart();
    if (server_ && !draft.empty()) {
        const bool is_named = ::link(draft.c_str(), path.c_str()) == 0;
        ::unlink(draft.c_str());
        if (!is_named) return stop_serving({}), in_use();
        socket_file_.emplace(path);
    }
    if (server_) return port;
    return fail(Errc::io, "cannot serve at " + address +
                              ": the address is in use, or is not an address of this machine");
}

void GrpcEndpoint::stop_serving(std::chrono::seconds grace) {
    socket_file_.reset();
    if (server_) server_->Shutdown(std::chrono::system_clock::now() + grace);
    server_.reset();
}

}  // namespace cinnabar::ipc

#include "cinnabar/grpc.hpp"

#include <utility>

#include "ipc/connected.hpp"
#include "ipc/grpc/grpc_link.hpp"

namespace cinnabar {

namespace {

// A GrpcNode has started its link when it was opened.
ipc::GrpcEndpoint& endpoint_of(ipc::Connected& parts) {
    return static_cast<ipc::GrpcEndpoint&>(*parts.grpc().value());
}

}  // namespace

GrpcNode::GrpcNode(std::unique_ptr<RpcNode> rpc)
    : rpc_(*rpc), parts_(rpc->parts_), owner_(std::move(rpc)) {}
GrpcNode::~GrpcNode() = default;

Result<std::unique_ptr<GrpcNode>> GrpcNode::open(const std::filesystem::path& path,
                                                 const NodeOptions& options,
                                                 const GrpcOptions& calls) {
    return RpcNode::open(path, options, calls).and_then([](auto rpc) {
        return rpc->parts_->grpc().map(
            [&](auto*) { return std::unique_ptr<GrpcNode>(new GrpcNode(std::move(rpc))); });
    });
}

Result<std::unique_ptr<GrpcNode>> GrpcNode::open_without_log(const NodeOptions& options,
                                                             const GrpcOptions& calls) {
    return RpcNode::open_without_log(options, calls).and_then([](auto rpc) {
        return rpc->parts_->grpc().map(
            [&](auto*) { return std::unique_ptr<GrpcNode>(new GrpcNode(std::move(rpc))); });
    });
}

Node& GrpcNode::node() {
    return parts_->node();
}
RpcNode& GrpcNode::rpc() {
    return rpc_;
}
Result<int> GrpcNode::serve(grpc::ServerBuilder& builder, const std::string& address) {
    return endpoint_of(*parts_).serve(builder, address);
}
std::shared_ptr<grpc::Channel> GrpcNode::channel(const std::string& address) const {
    return endpoint_of(*parts_).channel(address);
}
std::shared_ptr<grpc::Channel> GrpcNode::channel_to_one_of(
    const std::vector<std::string>& servers) const {
    const Tid tid = current_tid();
    std::vector<std::string> here;
    for (const std::string& server : servers) {
        const auto peer = parts_->peers().find(server);
        if (!peer || ipc::is_direct(server)) continue;
        // A transaction stays with the server that it has called, which holds its work so far.
        if (tid && node::Manager::behind(parts_->node()).remote().has_called(tid, peer->life.node))
            return channel(server);
        if (!parts_->peers().is_draining(peer->life.node)) here.push_back(server);
    }
    return here.empty() ? nullptr
                        : channel(here[endpoint_of(*parts_).take_turn_among(here.size())]);
}
Result<void> GrpcNode::wait_for(const std::string& address, std::chrono::milliseconds time) const {
    return parts_->peers().wait_for(address, time);
}
Result<Tid> GrpcNode::current(const grpc::ServerContextBase& context) const {
    return endpoint_of(*parts_).calls().current(context);
}
Result<Tid> GrpcNode::client(const grpc::ServerContextBase& context) const {
    return endpoint_of(*parts_).calls().client(context);
}
Result<void> GrpcNode::hand_over(Transaction& transaction, const std::string& address) {
    return parts_->hand_over(transaction, address);
}
Result<Transaction> GrpcNode::begin_at(const std::string& coordinator,
                                       std::optional<std::chrono::milliseconds> deadline) {
    return parts_->begin_at(coordinator, deadline);
}

}  // namespace cinnabar

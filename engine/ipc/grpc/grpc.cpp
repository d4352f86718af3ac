#include "cinnabar/grpc.hpp"

#include <utility>

#include "ipc/connected.hpp"

namespace cinnabar {

grpc::Status status_of(const Error& error) {
    switch (error.code) {
        case Errc::over_limit: return {grpc::StatusCode::RESOURCE_EXHAUSTED, error.message};
        case Errc::unavailable: return {grpc::StatusCode::UNAVAILABLE, error.message};
        case Errc::permission: return {grpc::StatusCode::PERMISSION_DENIED, error.message};
        default: return {grpc::StatusCode::ABORTED, error.message};
    }
}

Result<void> result_of_status(const grpc::Status& status) {
    const auto as = [&](Errc code) { return fail(code, status.error_message()); };
    switch (status.error_code()) {
        case grpc::StatusCode::OK: return {};
        case grpc::StatusCode::RESOURCE_EXHAUSTED: return as(Errc::over_limit);
        case grpc::StatusCode::UNAVAILABLE: return as(Errc::unavailable);
        case grpc::StatusCode::PERMISSION_DENIED: return as(Errc::permission);
        case grpc::StatusCode::ABORTED: return as(Errc::aborted);
        case grpc::StatusCode::DEADLINE_EXCEEDED: return as(Errc::timed_out);
        case grpc::StatusCode::INVALID_ARGUMENT: return as(Errc::invalid_argument);
        case grpc::StatusCode::NOT_FOUND:
        case grpc::StatusCode::UNIMPLEMENTED: return as(Errc::not_found);
        default: return as(Errc::failed);
    }
}

GrpcNode::GrpcNode(std::unique_ptr<RpcNode> rpc)
    : rpc_(*rpc), parts_(rpc->parts_), owner_(std::move(rpc)) {}
GrpcNode::~GrpcNode() = default;

Result<std::unique_ptr<GrpcNode>> GrpcNode::open(const std::filesystem::path& path,
                                                 const NodeOptions& options,
                                                 const GrpcOptions& calls) {
    return RpcNode::open(path, options, calls).map([](auto rpc) {
        return std::unique_ptr<GrpcNode>(new GrpcNode(std::move(rpc)));
    });
}

Result<std::unique_ptr<GrpcNode>> GrpcNode::open_without_log(const NodeOptions& options,
                                                             const GrpcOptions& calls) {
    return RpcNode::open_without_log(options, calls).map([](auto rpc) {
        return std::unique_ptr<GrpcNode>(new GrpcNode(std::move(rpc)));
    });
}

Node& GrpcNode::node() {
    return parts_->node();
}
RpcNode& GrpcNode::rpc() {
    return rpc_;
}
Result<int> GrpcNode::serve(grpc::ServerBuilder& builder, const std::string& address) {
    return parts_->grpc().serve(builder, address, node());
}
std::shared_ptr<grpc::Channel> GrpcNode::channel(const std::string& address) const {
    return parts_->grpc().channel(address);
}
std::shared_ptr<grpc::Channel> GrpcNode::channel_to_one_of(
    const std::vector<std::string>& servers) const {
    return parts_->grpc().channel_to_one_of(servers);
}
Result<void> GrpcNode::wait_for(const std::string& address, std::chrono::milliseconds time) const {
    return parts_->peers().wait_for(address, time);
}
Result<Tid> GrpcNode::current(const grpc::ServerContextBase& context) const {
    return parts_->grpc().calls().current(context);
}
Result<Tid> GrpcNode::client(const grpc::ServerContextBase& context) const {
    return parts_->grpc().calls().client(context);
}
Result<void> GrpcNode::hand_over(Transaction& transaction, const std::string& address) {
    return parts_->hand_over(transaction, address);
}
Result<Transaction> GrpcNode::begin_at(const std::string& coordinator,
                                       std::optional<std::chrono::milliseconds> deadline) {
    return parts_->begin_at(coordinator, deadline);
}

}  // namespace cinnabar

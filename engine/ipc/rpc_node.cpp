// cinnabar/rpc.hpp in terms of the node's parts.
#include <tuple>
#include <utility>

#include "cinnabar/rpc.hpp"
#include "ipc/connected.hpp"
#include "node/opening.hpp"

namespace cinnabar {

namespace {

Result<void> check_method_name(std::string_view name) {
    if (!name.empty() && name.size() <= ipc::kMethodNameBytesMax &&
        !name.starts_with(ipc::kOwnMethodPrefix))
        return {};
    return fail(Errc::invalid_argument,
                "a handler's name has 1 to 255 bytes, and does not begin with \"cinnabar.\"");
}

}  // namespace

RpcCall::~RpcCall() {
    if (call_) call_->abandon();
}

Result<std::string> RpcCall::wait() {
    if (!call_) return fail(Errc::invalid_argument, "the call has returned its reply already");
    return std::exchange(call_, nullptr)->wait();
}

bool RpcCall::wait_for(std::chrono::milliseconds time) {
    return !call_ || call_->wait_for(time);
}

RpcNode::RpcNode(std::unique_ptr<ipc::Connected> parts)
    : parts_(parts.get()), owner_(std::move(parts)) {}

// A child has none of the node's threads, and the sessions are its parent's.
RpcNode::~RpcNode() {
    if (!parts_->check_process()) std::ignore = owner_.release();
}

Result<std::unique_ptr<RpcNode>> RpcNode::open(const std::filesystem::path& path,
                                               const NodeOptions& options,
                                               const RpcOptions& calls) {
    const auto open_manager = [&](const node::Surroundings& around, const ipc::Trust&) {
        return node::open_manager(path, options, around);
    };
    auto parts = ipc::Connected::open(calls, options.id, options, open_manager);
    if (!parts) return fail(std::move(parts.error()));
    return std::unique_ptr<RpcNode>(new RpcNode(std::move(*parts)));
}

Result<std::unique_ptr<RpcNode>> RpcNode::open_without_log(const NodeOptions& options,
                                                           const RpcOptions& calls) {
    const auto open_manager = [&](const node::Surroundings& around, const ipc::Trust& trust) {
        return node::open_manager_without_log(trust.life_without_log(), options, around);
    };
    auto parts = ipc::Connected::open(calls, {NodeId::kWithoutLog}, options, open_manager);
    if (!parts) return fail(std::move(parts.error()));
    return std::unique_ptr<RpcNode>(new RpcNode(std::move(*parts)));
}

Node& RpcNode::node() {
    return parts_->node();
}

Result<void> RpcNode::handle(const std::string& name, RpcHandler handler) {
    if (!handler) return fail(Errc::invalid_argument, "the handler is empty");
    if (auto valid = check_method_name(name); !valid) return valid;
    if (auto own = parts_->check_process(); !own) return own;
    return parts_->server().add_handler(name, std::move(handler));
}

Result<int> RpcNode::serve(const std::string& address) {
    return parts_->serve(address);
}

Result<void> RpcNode::wait_for(const std::string& peer, std::chrono::milliseconds time) const {
    if (auto own = parts_->check_process(); !own) return own;
    return parts_->peers().wait_for(peer, time);
}

Result<RpcCall> RpcNode::start_call(const std::string& peer, std::string_view name,
                                    std::string_view payload, Timeout timeout,
                                    Timeout time_for_room) {
    if (auto own = parts_->check_process(); !own) return fail(std::move(own.error()));
    if (auto valid = check_method_name(name); !valid) return fail(std::move(valid.error()));
    return parts_->start_call(peer, name, payload, {timeout, time_for_room}).map([](auto call) {
        return RpcCall(std::move(call));
    });
}

Result<std::string> RpcNode::call(const std::string& peer, std::string_view name,
                                  std::string_view payload, Timeout timeout) {
    return start_call(peer, name, payload, timeout).and_then(&RpcCall::wait);
}

Result<Transaction> RpcNode::begin_at(const std::string& coordinator, Timeout deadline) {
    return parts_->begin_at(coordinator, deadline);
}

Result<void> RpcNode::hand_over(Transaction& transaction, const std::string& peer) {
    return parts_->hand_over(transaction, peer);
}

}  // namespace cinnabar

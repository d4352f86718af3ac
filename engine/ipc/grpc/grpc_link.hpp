// A node's channels and its server, for gRPC calls and for sessions on gRPC.
// Any thread may call any method, but one at a time serve() and stop_serving().
#pragma once

#include <atomic>
#include <map>
#include <memory>
#include <string>

#include "ipc/grpc/calls.hpp"
#include "ipc/grpc/grpc_session.hpp"

namespace cinnabar::ipc {

class GrpcLink {
  public:
    GrpcLink(const RpcOptions& options, Peers& peers, const CallTags& tags, const Trust& trust);

    Calls& calls() { return calls_; }
    // As GrpcNode.
    Result<int> serve(grpc::ServerBuilder& builder, const std::string& address, Node& node);
    std::shared_ptr<grpc::Channel> channel(const std::string& address) const;
    std::shared_ptr<grpc::Channel> channel_to_one_of(const std::vector<std::string>& servers);

    std::unique_ptr<Dialer> dialer(const std::string& address) const;
    // Makes the call that names the node at this address of `peers` as the coordinator.
    Result<void> join(const std::string& address) const;
    // Cancels the calls that it serves.
    void stop_serving();

  private:
    grpc::ChannelArguments arguments() const;

    Peers& peers_;
    const CallTags& tags_;
    const Trust& trust_;
    const std::string name_ = std::to_string(draw_secret());
    const std::function<void(grpc::ChannelArguments&)> add_arguments_;
    SessionService sessions_;
    Calls calls_;
    std::map<std::string, std::shared_ptr<grpc::Channel>> channels_;
    std::atomic<size_t> next_server_ = 0;
    std::unique_ptr<grpc::Service> operator_;
    std::unique_ptr<grpc::Server> server_;
};

}  // namespace cinnabar::ipc

// A node's channels and its server, for gRPC calls and for sessions on gRPC.
#pragma once

#include <atomic>
#include <map>
#include <memory>
#include <string>

#include "ipc/grpc/calls.hpp"
#include "ipc/grpc/credentials.hpp"
#include "ipc/grpc/grpc_session.hpp"
#include "ipc/grpc_module.hpp"
#include "ipc/link/socket_file.hpp"
#include "ipc/session/address.hpp"

namespace cinnabar::ipc {

class GrpcEndpoint final : public GrpcLink {
  public:
    GrpcEndpoint(const RpcOptions& options, GrpcHost& host, const Trust& trust);

    GrpcCalls& calls() { return calls_; }
    // As GrpcNode.
    Result<int> serve(grpc::ServerBuilder& builder, const std::string& address);
    std::shared_ptr<grpc::Channel> channel(const std::string& address) const;
    size_t take_turn_among(size_t servers) { return next_server_++ % servers; }

    Result<int> serve(const std::string& address) override;
    std::unique_ptr<Dialer> dialer(const std::string& address) const override;
    Result<void> join(const std::string& address) const override;
    void reply(const commit::CallTag& call, const commit::ReplyTag& tag) override {
        calls_.reply(call, tag);
    }
    void stop_voting() override { calls_.close(); }
    void stop_serving(std::chrono::seconds grace) override;

  private:
    grpc::ChannelArguments arguments_for(const std::string& address) const;
    std::shared_ptr<grpc::ChannelCredentials> credentials_at(const std::string& address) const;

    GrpcHost& host_;
    const Trust& trust_;
    const Credentials credentials_{trust_};
    // A call shares the connection of its session only if both have the same object.
    const std::shared_ptr<grpc::ChannelCredentials> for_any_peer_ = credentials_.for_channels();
    std::map<std::string, std::shared_ptr<grpc::ChannelCredentials>> for_named_peers_;
    const std::string folder_ = working_folder();
    const std::string name_ = std::to_string(draw_secret());
    const std::function<void(grpc::ChannelArguments&)> add_arguments_;
    SessionService sessions_;
    GrpcCalls calls_;
    std::map<std::string, std::shared_ptr<grpc::Channel>> channels_;
    std::atomic<size_t> next_server_ = 0;
    std::unique_ptr<grpc::Service> operator_;
    std::unique_ptr<grpc::Server> server_;
    std::optional<SocketFile> socket_file_;
};

}  // namespace cinnabar::ipc

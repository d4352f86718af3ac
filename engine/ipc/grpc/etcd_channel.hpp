// Calls to etcd through gRPC's generic stub.
#pragma once

#include <mutex>

#include <grpcpp/grpcpp.h>

#include "ipc/grpc_module.hpp"

namespace cinnabar::ipc {

class GrpcEtcdChannel final : public EtcdChannel {
  public:
    ~GrpcEtcdChannel() override;

    void connect(const std::string& endpoint, const PemFiles& pem) override;
    void disconnect() override { channel_.reset(); }
    bool is_connected() const override { return channel_ != nullptr; }
    Result<void> call(const char* method, const google::protobuf::MessageLite& request,
                      google::protobuf::MessageLite& response,
                      std::chrono::milliseconds timeout) override;
    void cancel() override;

  private:
    std::shared_ptr<grpc::Channel> channel_;
    grpc::CompletionQueue completions_;
    std::mutex mutex_;  // It protects the next two.
    grpc::ClientContext* in_progress_ = nullptr;
    bool is_cancelled_ = false;
};

}  // namespace cinnabar::ipc

// Calls that belong to transactions: interceptors count them where they leave and where they
// arrive, and carry the protocol's tags in their metadata.
#pragma once

#include <map>
#include <memory>
#include <mutex>
#include <string>
#include <string_view>
#include <unordered_map>
#include <utility>

#include <grpcpp/grpcpp.h>
#include <grpcpp/support/client_interceptor.h>
#include <grpcpp/support/server_interceptor.h>

#include "ipc/grpc_module.hpp"

namespace cinnabar::ipc {

class ServerCall;

class GrpcCalls {
  public:
    GrpcCalls(GrpcHost& host, const Trust& trust) : host_(host), trust_(trust) {}

    // Replies that wait for a vote leave without one.
    void close();

    // For a channel to this address.
    std::unique_ptr<grpc::experimental::ClientInterceptorFactoryInterface> client_side(
        const std::string& address);
    std::unique_ptr<grpc::experimental::ServerInterceptorFactoryInterface> server_side();
    // For credentials with certificates, which alone can keep a handler from running.
    std::shared_ptr<grpc::AuthMetadataProcessor> doorkeeper();

    // Of the call that is handled in this context. Errors: not_found (it belongs to none); as
    // Remote::admit.
    Result<Tid> current(const grpc::ServerContextBase& context) const;
    // GrpcNode::client.
    Result<Tid> client(const grpc::ServerContextBase& context) const;
    // As node::Transport.
    void reply(const commit::CallTag& call, const commit::ReplyTag& tag);

  private:
    friend class ClientCall;
    friend class ServerCall;

    // A status that waits for its reply's tag.
    struct Leaving {
        grpc::experimental::InterceptorBatchMethods* methods = nullptr;
        bool has_written = false;
    };

    Result<ServerCall*> handled_in(const grpc::ServerContextBase& context) const;

    GrpcHost& host_;
    const Trust& trust_;

    mutable std::mutex mutex_;
    std::unordered_map<const grpc::ServerContextBase*, ServerCall*> handled_;
    std::map<CallName, Leaving> leaving_;
    bool is_closed_ = false;
};

}  // namespace cinnabar::ipc

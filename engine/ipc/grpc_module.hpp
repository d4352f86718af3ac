// The border between a node and gRPC, which it loads at its first gRPC address or for etcd.
//
// For C and Python the module is a plug-in with copies of `base`, `os` and `ipc/tls`. It links
// nothing else of the engine, and reaches the node only through virtual functions.
#pragma once

#include <google/protobuf/message_lite.h>

#include <memory>
#include <optional>
#include <string>

#include "ipc/core/wire.hpp"
#include "ipc/operator.pb.h"
#include "ipc/session/session.hpp"
#include "ipc/tls/trust.hpp"

namespace cinnabar::ipc {

// The node, as the link sees it. CallTags describes the steps of a call. Any thread may use it.
class GrpcHost {
  public:
    struct Outgoing {
        TaggedCall call;
        std::string tag;
    };

    virtual Session::Hearer& hearer() = 0;
    virtual void on_serving() = 0;
    // Returns nothing if the thread is attached to no transaction.
    virtual Result<std::optional<Outgoing>> begin_call(const std::string& address) = 0;
    virtual void end_call(const TaggedCall& call, std::optional<std::string_view> reply,
                          bool has_failed) = 0;
    // Errors: invalid_argument; permission (the certificate is not the caller's).
    virtual Result<TaggedCall> read_tag(std::string_view tag, const Identity& other) = 0;
    virtual Result<std::shared_ptr<HandlerTurns::Handler>> admit(const TaggedCall& call,
                                                                 std::string_view method,
                                                                 bool takes_turns) = 0;
    virtual Result<std::shared_ptr<Work>> enter_standing(const TaggedCall& call) = 0;
    // As Remote::check_writes.
    virtual bool check_writes(const Tid& tid, const HandlerTurns::Handler* handler,
                              bool has_failed) = 0;
    // Without a method, the node does not vote on the reply.
    virtual void leave(const commit::CallTag& call, const std::string& method,
                       node::Services called) = 0;
    virtual std::optional<std::string> encode_reply(const Tid& tid, const commit::ReplyTag& reply,
                                                    bool has_written) = 0;
    // `caller` is the address that the order has come from.
    virtual Result<std::string> obey(const std::string& caller, const Identity& other,
                                     const v1::Order& order) = 0;

  protected:
    ~GrpcHost() = default;
};

// Any thread may call any method, but one at a time serve() and stop_serving().
class GrpcLink {
  public:
    virtual ~GrpcLink() = default;

    // As RpcNode::serve.
    virtual Result<int> serve(const std::string& address) = 0;
    virtual std::unique_ptr<Dialer> dialer(const std::string& address) const = 0;
    // Makes the call that names the node at this address of `peers` as the coordinator.
    virtual Result<void> join(const std::string& address) const = 0;
    // As node::Transport.
    virtual void reply(const commit::CallTag& call, const commit::ReplyTag& tag) = 0;
    // Replies that wait for a vote leave without one, from now on.
    virtual void stop_voting() = 0;
    // Cancels the calls that it serves, unless they end and their callers leave within `grace`.
    virtual void stop_serving(std::chrono::seconds grace) = 0;
};

// A connection to one member of etcd. One thread at a time uses it, except for cancel().
class EtcdChannel {
  public:
    virtual ~EtcdChannel() = default;

    // It does not wait. Without an authority, the connection is not encrypted.
    virtual void connect(const std::string& endpoint, const PemFiles& pem) = 0;
    virtual void disconnect() = 0;
    virtual bool is_connected() const = 0;
    // Errors: unavailable, with the words of gRPC or etcd.
    virtual Result<void> call(const char* method, const google::protobuf::MessageLite& request,
                              google::protobuf::MessageLite& response,
                              std::chrono::milliseconds timeout) = 0;
    // Makes the call in progress and all later ones fail.
    virtual void cancel() = 0;
};

// Errors of both: no_resource, no_memory; forked (the parent process was using gRPC).
struct GrpcModule {
    Result<std::unique_ptr<GrpcLink>> (*make_link)(const RpcOptions& options, GrpcHost& host,
                                                   const Trust& trust);
    Result<std::unique_ptr<EtcdChannel>> (*make_etcd_channel)();
};
extern "C" const GrpcModule* cinnabar_grpc_module();

// Each library has a definition of its own: cinnabar::ipc contains the module, cinnabar::rpc lacks
// it, and the libraries for C and Python load it as a plug-in. Errors: unsupported_version.
Result<const GrpcModule*> load_grpc();

}  // namespace cinnabar::ipc

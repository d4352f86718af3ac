// Calls that belong to transactions: interceptors count them where they leave and where they
// arrive, and carry the protocol's tags in their metadata.
#pragma once

#include <functional>
#include <memory>
#include <mutex>
#include <string>
#include <string_view>
#include <unordered_map>
#include <utility>

#include <grpcpp/grpcpp.h>
#include <grpcpp/support/client_interceptor.h>
#include <grpcpp/support/server_interceptor.h>

#include "cinnabar/result.hpp"
#include "cinnabar/tid.hpp"
#include "cinnabar/vote.hpp"
#include "commit/protocol.hpp"

namespace cinnabar::node {
class Manager;
}

namespace cinnabar::ipc {

class Peers;
class Trust;
class ServerCall;
struct TaggedCall;

// Of a tag, in a call's metadata. A reply's that would be longer stays behind: the node is asked
// for its vote then, as if the reply had been lost.
inline constexpr size_t kTagBytesMax = size_t{32} << 10;

class Calls {
  public:
    using EarlyVotes = std::function<EarlyVote(std::string_view path)>;
    Calls(Peers& peers, const Trust& trust) : peers_(peers), trust_(trust) {}

    void open(node::Manager& manager, EarlyVotes early_votes) {
        manager_ = &manager;
        early_votes_ = std::move(early_votes);
    }
    // Replies that wait for a vote leave without one.
    void close();

    // For a channel to this address.
    std::unique_ptr<grpc::experimental::ClientInterceptorFactoryInterface> client_side(
        const std::string& address);
    std::unique_ptr<grpc::experimental::ServerInterceptorFactoryInterface> server_side();
    // For credentials with certificates, which alone can keep a handler from running.
    std::shared_ptr<grpc::AuthMetadataProcessor> doorkeeper();

    // Of the call that is handled in this context. Errors: not_found (it belongs to none); as
    // Manager::admit.
    Result<Tid> current(const grpc::ServerContextBase& context) const;
    // GrpcNode::client.
    Result<Tid> client(const grpc::ServerContextBase& context) const;
    // As node::Transport.
    void reply(const commit::CallTag& call, const commit::ReplyTag& tag);

  private:
    friend class ClientCall;
    friend class ServerCall;

    // By the calling node, and its number there.
    struct Name {
        Tid tid;
        NodeLife caller;
        uint32_t number = 0;
        friend bool operator==(const Name&, const Name&) = default;
    };
    struct HashOfName {
        size_t operator()(const Name& name) const {
            return std::hash<Tid>()(name.tid) ^ (name.caller.node.value << 20) ^ name.number;
        }
    };
    static Name name_of(const commit::CallTag& tag) { return {tag.tid, tag.caller, tag.number}; }
    Result<TaggedCall> read_tag(std::string_view stated, const grpc::AuthContext* other) const;
    Result<ServerCall*> handled_in(const grpc::ServerContextBase& context) const;

    Peers& peers_;
    const Trust& trust_;
    EarlyVotes early_votes_;
    node::Manager* manager_ = nullptr;

    mutable std::mutex mutex_;
    std::unordered_map<const grpc::ServerContextBase*, ServerCall*> handled_;
    std::unordered_map<Name, grpc::experimental::InterceptorBatchMethods*, HashOfName> leaving_;
    bool is_closed_ = false;
};

}  // namespace cinnabar::ipc

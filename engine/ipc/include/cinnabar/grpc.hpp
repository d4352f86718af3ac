// Transactions over gRPC: a node whose calls take its transactions along, and whose gRPC services
// work for those of others.
//
//   // A node that serves, and calls another one:
//   auto node = GrpcNode::open("pool", {.id = {1}, .services = {&files}},
//                              {.peers = {"localhost:7002"}, .plain_text = true});
//   grpc::ServerBuilder builder;
//   builder.RegisterService(&files_service);
//   (*node)->serve(builder, "localhost:7001");
//
//   // It calls, with a stub on (*node)->channel("localhost:7002"):
//   Transaction change = (*node)->node().begin();
//   {
//       const Attachment attached(change.tid());  // calls of this thread belong to it
//       stub->Write(&context, request, &reply);
//   }
//   if (!change.commit()) ...
//
//   // It is called:
//   const auto tid = node.current(*context);
//   if (!tid) return status_of(tid.error());  // this call must leave no effect
//
// Threads: everything may be called from any thread, but serve() and the destructor from one at a
// time. Ownership: channels and stubs end before the node, which aborts its open Transactions. gRPC
// does not survive a fork. guides/GRPC.md has an example, reference/RPC_RULES.md the rules, and
// operating/IN_DOUBT.md what operators see.
//
// This is the one public header with types of gRPC.
#pragma once

#include <chrono>
#include <filesystem>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include <grpcpp/grpcpp.h>

#include "cinnabar/rpc.hpp"

namespace cinnabar {

// For a handler that cannot go on, with the error's words: RESOURCE_EXHAUSTED (over_limit),
// UNAVAILABLE, PERMISSION_DENIED, and else ABORTED.
grpc::Status status_of(const Error& error);
// The inverse, for a caller. It returns success for OK, and keeps the message. The three codes
// above become their errors, ABORTED `aborted`, DEADLINE_EXCEEDED `timed_out`, INVALID_ARGUMENT
// `invalid_argument`, NOT_FOUND and UNIMPLEMENTED `not_found`, and all others `failed`.
Result<void> result_of_status(const grpc::Status& status);

class GrpcNode {
  public:
    // Errors: as Node::open; invalid_argument (neither certificates nor plain text, or both; a file
    // is no PEM; plain text, and a peer is on another machine), not_found (a file of the
    // certificates), permission (the certificate has expired, is not of the key, or names another;
    // a revocation list is not valid now, or is not signed by the authority).
    // With etcd, it waits for the cluster for its timeout, or for one attempt at each endpoint.
    // Further errors then: invalid_argument (an option of etcd; the pool has used etcd, and is
    // opened without it); replaced (etcd was wiped or restored, or is another cluster);
    // already_exists (etcd knows another pool or process under this node id); permission; corrupt
    // (another program uses the prefix); unavailable or full, unless the pool has used this etcd
    // before and is not opened as restored, in which case an alarm is raised instead.
    static Result<std::unique_ptr<GrpcNode>> open(const std::filesystem::path& path,
                                                  const NodeOptions& options,
                                                  const GrpcOptions& calls);
    static Result<std::unique_ptr<GrpcNode>> open_without_log(const NodeOptions& options,
                                                              const GrpcOptions& calls);
    // Waits for GrpcOptions::on_handed_over, sends its queued messages for a second at most, and
    // cancels the calls that it serves. With etcd it may take another second. Call Node::drain
    // first, so that no participant is left in doubt.
    ~GrpcNode();

    // Begins transactions, and knows what has become of them.
    Node& node();
    // The same node, for calls by name and for the direct link.
    RpcNode& rpc();
    // For a node that cannot coordinate: begins one that this peer coordinates, which takes one
    // call. (After Node::begin it is the first that is called, and can.) Errors: unavailable,
    // over_limit, invalid_argument (this node can; that is no peer, or does not coordinate).
    Result<Transaction> begin_at(const std::string& coordinator,
                                 std::optional<std::chrono::milliseconds> deadline = {});
    // Makes the process at this address in GrpcOptions::peers the transaction's owner. It receives
    // the transaction in GrpcOptions::on_handed_over, with the same deadline. This node's services
    // are asked to vote, and `transaction` no longer commits or aborts anything. On success this
    // process may exit or be killed without aborting the transaction, unless it is the coordinator
    // or relays a session for it.
    // Success does not mean that the transaction commits: only the new owner learns that for sure.
    // Errors after which the caller still owns the transaction: working (a Work or a call is open);
    // ended; unavailable (that node or the coordinator cannot be reached; that node drains);
    // invalid_argument (that is no peer, or it takes no transactions; there is no coordinator yet,
    // or it runs release 0.1.0). Error after which it does not: timed_out (a node has not confirmed
    // within five seconds, so an exit may abort the transaction; Node::drain waits for its end).
    Result<void> hand_over(Transaction& transaction, const std::string& address);

    // Serves what was registered with the builder, at this address; port 0: any. Returns the port.
    // Once. The services outlive the node. It adds an interceptor to those of the builder, and
    // services for other nodes and for operators. With plain text, these refuse callers from other
    // machines on every port of the builder. Errors: io (the address cannot be had);
    // invalid_argument (plain text, and others could reach it; the address is a direct one).
    Result<int> serve(grpc::ServerBuilder& builder, const std::string& address);

    // To a gRPC address in GrpcOptions::peers; null: it is not there. Calls that a thread makes
    // with it while it is attached to a transaction belong to that; others pass. No call outlives
    // the node.
    std::shared_ptr<grpc::Channel> channel(const std::string& address) const;
    // To one of several servers of a service: to that which this thread's transaction has called,
    // else to one that is there and does not drain, each in its turn. Null: none is there.
    std::shared_ptr<grpc::Channel> channel_to_one_of(const std::vector<std::string>& servers) const;
    // Waits until a node answers there: calls are refused before. Errors: timed_out (with what was
    // heard from there last), invalid_argument (it is not in GrpcOptions::peers).
    Result<void> wait_for(const std::string& address, std::chrono::milliseconds time) const;

    // The transaction of a call that is handled in this context. Errors: not_found (it belongs to
    // none); ended, aborted (it has come too late), invalid_argument, permission (it is not what it
    // says); over_limit, unavailable (this node drains). Then it must leave no effect.
    // After a success, the calling thread works for this call: if the call is unary, it takes turns
    // with the transaction's other calls that lock the same keys.
    Result<Tid> current(const grpc::ServerContextBase& context) const;
    // For Breadcrumbs that outlast that transaction: one that stands as long as the session with
    // the calling process does, and then aborts. One thread of a call at a time. Errors: as
    // current().
    Result<Tid> client(const grpc::ServerContextBase& context) const;

  private:
    explicit GrpcNode(std::unique_ptr<RpcNode> rpc);

    // Handlers may use these two while the owner closes the node.
    RpcNode& rpc_;
    ipc::Connected* const parts_;
    const std::unique_ptr<RpcNode> owner_;
};

}  // namespace cinnabar

// Calls between nodes that carry the caller's transaction, without generated code. A node registers
// handlers by name, and other nodes call them with bytes. engine/doc/RPC.md has an example.
//
// Threads. Any thread may call any method of RpcNode. Handlers run concurrently, in threads of the
// node, and may block and call other nodes. Those of one transaction that lock the same keys run in
// turn.
// Ownership. Transactions and RpcCalls end before their node. What a handler uses outlives the
// node. In a forked child, calls fail with `forked`, and destructors leave the parent's sessions
// alone.
// Durability. A call makes nothing durable. Its effects are durable when the transaction commits.
#pragma once

#include <chrono>
#include <filesystem>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "cinnabar/rpc_options.hpp"

namespace cinnabar {

namespace ipc {
class Connected;
class OutgoingCall;
}  // namespace ipc

// What a handler is given. It is valid until the handler returns.
struct RpcRequest {
    std::string_view payload;
    // The caller's transaction, to which the handler's thread is attached. It is empty if the
    // caller was attached to none.
    Tid tid;
    NodeLife caller;
    // Returns a transaction for Breadcrumbs that lasts as long as the session with the caller, and
    // then aborts. Only the handler's thread may call it. Errors: ended (the session has ended).
    std::function<Result<Tid>()> client;
};

// The caller receives the reply, or the error's code and message. An error does not abort the
// transaction by itself. An exception dooms it, and the caller gets `failed`, or the Error that was
// thrown.
using RpcHandler = std::function<Result<std::string>(const RpcRequest&)>;

// A call in flight, for one thread at a time. Its transaction cannot commit (`working`) until the
// reply has arrived. If the call is destroyed or times out earlier, the handler may still run, and
// a commit then waits for it and includes its work.
class [[nodiscard]] RpcCall {
  public:
    RpcCall(RpcCall&&) noexcept = default;
    RpcCall& operator=(RpcCall&&) = delete;
    ~RpcCall();

    // Returns the reply, once. Errors: the handler's own; not_found (no handler has that name);
    // failed (it threw); record_too_large (the request or the reply is over the payload_bytes_max
    // of either node); timed_out; unavailable (the session has ended; the node drains or closes);
    // over_limit (the transactions of this client, or the handlers, threads or unread replies
    // there); no_memory (for the payload, at either node); ended and
    // aborted (the transaction has ended there); invalid_argument (a second wait).
    Result<std::string> wait();
    // Waits at most this long, and returns true if wait() would now return at once.
    bool wait_for(std::chrono::milliseconds time);

  private:
    friend class RpcNode;
    explicit RpcCall(std::shared_ptr<ipc::OutgoingCall> call) : call_(std::move(call)) {}

    std::shared_ptr<ipc::OutgoingCall> call_;
};

class RpcNode {
  public:
    using Timeout = std::optional<std::chrono::milliseconds>;

    // Errors: as GrpcNode::open in grpc.hpp, which also describes begin_at() and hand_over();
    // unsupported_version (a gRPC address or etcd, and the program lacks gRPC); forked (the same,
    // and the parent process was using gRPC).
    static Result<std::unique_ptr<RpcNode>> open(const std::filesystem::path& path,
                                                 const NodeOptions& options,
                                                 const RpcOptions& calls);
    static Result<std::unique_ptr<RpcNode>> open_without_log(const NodeOptions& options,
                                                             const RpcOptions& calls);
    // Ends the sessions, and waits for the handlers that are running, whose replies are lost. Call
    // Node::drain first, so that no participant is left in doubt. Those replies are then sent
    // first, if they come within NodeOptions::deadline.
    ~RpcNode();

    Node& node();

    // Register the handlers before serve(). Errors: already_exists; invalid_argument (the handler
    // is empty; the name is empty, is over 255 bytes, or begins with "cinnabar.").
    Result<void> handle(const std::string& name, RpcHandler handler);
    // Accepts sessions and operators at this address, which selects the link as in
    // RpcOptions::peers. Returns the port, which the system chooses if it is given as 0. A node may
    // serve at several direct addresses, and at one of gRPC. Errors: io (the address is in use, or
    // is not of this machine); invalid_argument (it is malformed; plain text, and others could
    // reach it; the node serves gRPC already); for gRPC, as open().
    Result<int> serve(const std::string& address);

    // Waits until a node answers at this address of RpcOptions::peers. Calls fail before that.
    // Errors: timed_out (with the cause of the last failure); invalid_argument (it is no peer).
    Result<void> wait_for(const std::string& peer, std::chrono::milliseconds time) const;
    // Sends a request in the transaction to which this thread is attached, if any. The call times
    // out after `timeout` or at the transaction's deadline. With 256 calls or 256 MiB of requests
    // in flight to the peer, this waits for a reply first, and fails with `full` after
    // `time_for_room`. It does not wait in a handler, or in a transaction that has called the peer
    // before, but fails with over_limit at twice those limits. After an error nothing was sent.
    // Errors: invalid_argument (the address is no peer; the name is invalid); unavailable (no node
    // answers there); unsupported_version (it runs release 0.2.0 or older); record_too_large;
    // no_memory; timed_out; ended, aborted and not_found (the transaction has ended).
    Result<RpcCall> start_call(const std::string& peer, std::string_view name,
                               std::string_view payload, Timeout timeout = {},
                               Timeout time_for_room = {});
    // start_call() and RpcCall::wait().
    Result<std::string> call(const std::string& peer, std::string_view name,
                             std::string_view payload, Timeout timeout = {});

    Result<Transaction> begin_at(const std::string& coordinator, Timeout deadline = {});
    Result<void> hand_over(Transaction& transaction, const std::string& peer);

  private:
    friend class GrpcNode;
    explicit RpcNode(std::unique_ptr<ipc::Connected> parts);

    ipc::Connected* const parts_;  // Handlers may use it while the owner closes the node.
    std::unique_ptr<ipc::Connected> owner_;
};

}  // namespace cinnabar

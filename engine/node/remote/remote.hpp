// What a node's transactions have to do with other nodes. The transport calls this class for each
// call, reply and message, and when a session begins or ends.
//
// Owns the table of peers. Any thread may call any method, without the node's mutex.
#pragma once

#include <chrono>
#include <optional>

#include "node/driver.hpp"
#include "node/remote/peer_table.hpp"
#include "node/remote/restore_check.hpp"
#include "node/short/leaf_path.hpp"
#include "node/tid_allocator.hpp"
#include "node/transport_types.hpp"

namespace cinnabar::node {

class Remote {
  public:
    Remote(Driver& driver, const RestoreCheck& restore_check, TidAllocator& tids)
        : to_(driver.targets()), driver_(driver), restore_check_(restore_check), tids_(tids) {}

    // Reading it needs the mutex of a shard.
    const PeerTable& peers() const { return peers_; }
    // Implements Work::seniority.
    Seniority seniority(const Tid& tid);

    // Registers an outgoing call. Errors: ended, not_found, aborted (a node has restarted).
    Result<Call> make_call(const Tid& tid, const NodeLife& callee, bool can_coordinate);
    // Keeps the transaction from committing while a call waits to be sent, until release(). The
    // result has no tag. Errors: ended, not_found.
    Result<Call> hold(const Tid& tid);
    void release(const Tid& tid);
    bool has_called(const Tid& tid, NodeId node);
    // Counts the transactions in which the node takes part, or that wait for it.
    size_t transactions_with(NodeId node);
    // Returns a node with a log for which a transaction waits, and with which there is no session.
    std::optional<NodeId> absent_awaited_node();
    // Whether it has waited for a lock at this node, or has been waited for.
    bool is_contended(const Tid& tid);
    bool is_undecided(const Tid& tid);
    // Returns the present time if the transaction has ended here, or has passed its deadline.
    Time deadline_of(const Tid& tid);
    // `reply` is empty if the call failed and it is unknown how far it got.
    void call_returned(const commit::CallTag& call, const std::optional<commit::ReplyTag>& reply,
                       Services called = Services::in_this_thread);
    // Dooms the transaction of a call that has failed without a reply. Call it before
    // call_returned().
    void call_failed(const commit::CallTag& call);
    // A handler's call may have written at another node. Call it before call_returned().
    void note_remote_write(const Tid& tid);
    // Registers an incoming call. Its handler must not run if this fails. Errors: as make_call;
    // over_limit, unavailable (the node drains), permission (the call has the wrong key);
    // aborted (the node is overloaded with calls of this method).
    Result<void> admit(const Call& call, std::string_view method = {});
    // Call it before the handler of an admitted call begins. Errors: aborted, timed_out.
    Result<void> check_not_over(const Tid& tid);
    // Call it before leave(). Returns whether the handler may have written, and dooms the
    // transaction if it has failed after that. `handler` is null if none has begun.
    bool check_writes(const Tid& tid, const HandlerTurns::Handler* handler, bool has_failed);
    // The handler of an admitted call has returned. Transport::reply says when the reply may leave.
    void leave(const commit::CallTag& call, EarlyVote early,
               Services called = Services::in_this_thread);
    // `proof` is the value of Transport::proof_of that came with the message.
    void receive(const NodeLife& from, const commit::Message& message,
                 Services called = Services::in_this_thread, uint64_t proof = 0);
    // The same for a session's reader. It does not block, and leaves the rest to jobs of the round.
    void receive_in_round(const NodeLife& from, const commit::Message& message, uint64_t proof);
    // There was no session to send the message in. Participants are called elsewhere.
    void undelivered(NodeId to, const commit::Message& message);
    // A session has begun. The transport has checked that the process may use the id.
    void peer_found(const NodeLife& peer);
    void peer_lost(const NodeLife& peer);
    // Operators see this, and may decide in the place of a register that is not reachable.
    void set_register_reachable(bool is_reachable);
    struct Links {
        NodeLife coordinator;
        commit::Edges callees;
    };
    // Returns empty values for a transaction that has ended here.
    Links links_of(const Tid& tid);
    // Enlists in the client's standing transaction, which lasts as long as its session. The session
    // must not end during this call.
    Result<Work> enter_standing(NodeId client);

  private:
    bool receive_on_short_path(const NodeLife& from, const commit::Message& message,
                               Services called);
    Actions accept(const NodeLife& from, const commit::Message& message, uint64_t proof);
    // The caller of these holds the mutex of the transaction's shard.
    void doom(const Tid& tid, const Cause& cause);
    const commit::CallTracker* calls_of(const Tid& tid) const;
    std::optional<commit::Ended> recall_outcome(const commit::Inquiry& inquiry);

    const Stepper::Targets& to_;
    Driver& driver_;
    const RestoreCheck& restore_check_;
    TidAllocator& tids_;
    const LeafPath leaf_path_{driver_};
    PeerTable peers_;
};

}  // namespace cinnabar::node

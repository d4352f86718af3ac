// The part of a call that concerns its transaction, for gRPC calls and for calls within a session.
// A call's *tag* tells the callee about the transaction, and the reply's tag brings back its vote.
// Any thread may call any method.
#pragma once

#include <functional>
#include <optional>
#include <string>
#include <string_view>

#include "ipc/session/peers.hpp"

namespace cinnabar::ipc {

class CallTags final : private HandlerTurns::Host {
  public:
    using EarlyVotes = std::function<EarlyVote(std::string_view method)>;

    explicit CallTags(Peers& peers) : peers_(peers) {}
    void open(node::Manager& manager, EarlyVotes early_votes) {
        manager_ = &manager;
        early_votes_ = std::move(early_votes);
    }
    node::Manager& manager() const { return *manager_; }
    // A forked child must not touch the sessions or their mutexes. Errors: forked.
    Result<void> check_process() const;

    // --- At the caller ---

    // Without a lineage, it is that of the calling thread. Errors: as Remote::make_call.
    Result<TaggedCall> begin(const Tid& tid, const Peer& callee,
                             const std::optional<OccupiedThread>& waiting_thread,
                             const Lineage* lineage = nullptr) const;
    OccupiedThread this_thread() const {
        return {id(), manager_->executor().is_own_thread() || is_server_thread()};
    }
    // Call it once after begin(), with the reply's tag if one has arrived. It does not block.
    // A call that has failed without one dooms its transaction, because its handler may have run.
    void end(const TaggedCall& call, std::optional<std::string_view> reply, bool has_failed) const;
    // The same, where a reply is given only during Peers::during or a call of the Peers::Host.
    void end_within_session(const TaggedCall& call, std::optional<std::string_view> reply,
                            bool has_failed) const;

    // --- At the callee ---

    // Errors: invalid_argument.
    Result<TaggedCall> read(std::string_view tag) const;
    // After a success, call Remote::leave. Errors: as Remote::admit; ended (the session).
    Result<void> admit(const TaggedCall& call, std::string_view method) const;
    // The same, during a call of the Peers::Host in the caller's session.
    Result<void> admit_within_session(const TaggedCall& call, std::string_view method) const;
    static tl::unexpected<Error> session_has_ended(const NodeLife& caller);
    HandlerTurns& turns() const { return turns_; }
    static HandlerTurns::Handler::Call handler_of(const TaggedCall& call, std::string_view name);
    // The session's reader calls it. Returns false if the message is malformed.
    bool on_turns(NodeId from, std::string_view bytes) const;
    // Errors: ended (the session).
    Result<Work> enter_standing(const NodeLife& caller, uint64_t session) const;
    EarlyVote early_vote(const commit::CallTag& call, std::string_view method) const;
    // Returns false if the tag is too long to be sent.
    bool encode_reply(const Tid& tid, const commit::ReplyTag& reply, bool has_written,
                      ProtoWriter& out) const;

  private:
    NodeId id() const override { return manager_->life().node; }
    const detail::Waits& waits() const override { return manager_->waits(); }
    DeadlockDetector& deadlocks() const override { return manager_->deadlocks(); }
    bool is_undecided(const Tid& tid) const override {
        return manager_->remote().is_undecided(tid);
    }
    std::chrono::milliseconds time_left(const Tid& tid) const override {
        return std::chrono::duration_cast<std::chrono::milliseconds>(
            manager_->remote().deadline_of(tid) - manager_->executor().now());
    }
    void doom(const Tid& tid) const override { manager_->doom(tid); }
    void send(NodeId to, const Tid& tid, const TurnMessage& message) const override;

    Peers& peers_;
    node::Manager* manager_ = nullptr;
    EarlyVotes early_votes_;
    mutable HandlerTurns turns_{*this};
};

}  // namespace cinnabar::ipc

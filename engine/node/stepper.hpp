// Steps the state machine and routes its effects. An effect that only changes memory or appends a
// lazy record is applied to a part at once. An effect that may block becomes a deferred action.
//
// Keeps no state between steps. The caller holds the node's mutex.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <utility>

#include "commit/machine.hpp"
#include "node/ack_queue.hpp"
#include "node/actions.hpp"
#include "node/admission.hpp"
#include "node/node_log.hpp"
#include "node/node_stats.hpp"
#include "node/outcome_cache.hpp"
#include "node/participants.hpp"
#include "node/timer_queue.hpp"
#include "node/transaction_table.hpp"

namespace cinnabar::node {

class Stepper final : private commit::Effects {
  public:
    // Where the effects go.
    struct Targets {
        TransactionTable& table;
        NodeLog& log;
        OutcomeCache& outcomes;
        AckQueue& acks;
        TimerQueue& timers;
        Admission& admission;
        Participants& participants;
        NodeStats& stats;
        Executor& executor;
        std::function<void(Branch&)> on_handed_over;  // See Surroundings.
    };
    // What the machine answers within the step.
    struct Answer {
        std::optional<commit::Refusal> refusal;
        Tid begun;
        commit::CallTag tag;
    };

    explicit Stepper(Targets targets) : to_(std::move(targets)) {}

    // Adds the deferred actions of the step to `actions`.
    Answer step(const commit::Event& event, Actions& actions);

  private:
    void begun(const Tid& tid) override { answer_->begun = tid; }
    void tagged(const commit::CallTag& tag) override { answer_->tag = tag; }
    void admitted(const commit::CallTag&) override {}
    void refused(const Tid&, commit::Refusal why) override { answer_->refusal = why; }
    void handed_over(const Tid& tid) override;
    std::optional<Lsn> append(const commit::Record& record) override;
    void force(Lsn lsn) override;
    void send(NodeId to, commit::Message message, Lsn after) override;
    void reply(const commit::CallTag& call, commit::ReplyTag reply, Lsn after) override;
    void ask_vote(const Tid& tid, ServiceId service, uint32_t question, bool early) override;
    void end(const Tid& tid, ServiceId service, Ending how, Lsn after) override;
    void finished(const Tid& tid, Outcome outcome, Cause cause, Lsn after) override;
    void watch_deadline(const Tid& tid) override;
    void retry_later(const Tid& tid) override;
    void forgotten(const Tid& tid) override;
    void alarm(const Tid& tid, const char* what) override;

    const Targets to_;
    // These are valid only during a step.
    Answer* answer_ = nullptr;
    Actions* actions_ = nullptr;
    Cost::Phase* forced_phase_ = nullptr;  // A force of the last record is charged to this phase.
};

}  // namespace cinnabar::node

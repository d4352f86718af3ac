// Steps the state machine and routes its effects. An effect that only changes memory or appends a
// lazy record is applied to a part at once. An effect that may block becomes a deferred action.
//
// Keeps no state, so steps in different shards run at once. The caller holds the mutex that
// ShardedMachine::step needs for the event.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <utility>

#include "commit/machine.hpp"
#include "node/actions.hpp"
#include "node/log/node_log.hpp"
#include "node/log/space_reclaimer.hpp"
#include "node/operator/node_stats.hpp"
#include "node/outcome_cache.hpp"
#include "node/participants/participants.hpp"
#include "node/remote/ack_queue.hpp"
#include "node/remote/admission.hpp"
#include "node/timer_queue.hpp"
#include "node/transaction_table.hpp"

namespace cinnabar::node {

class Stepper {
  public:
    // The parts of the node, to which the effects go.
    struct Targets {
        NodeMutex& mutex;
        TransactionTable& table;
        NodeLog& log;
        Sharded<OutcomeCache>& outcomes;
        AckQueue& acks;
        TimerQueue& timers;
        Admission& admission;
        Participants& participants;
        Sharded<NodeStats>& stats;
        Executor& executor;
        Transport& transport;
        Reporter& reporter;
        const SpaceReclaimer& space;
        std::function<void(Branch&)> on_handed_over;  // See Surroundings.

        const NodeLife& self() const { return table.options().self; }
    };
    // What the machine answers within the step.
    struct Answer {
        std::optional<commit::Refusal> refusal;
        commit::CallTag tag;
    };

    explicit Stepper(Targets targets) : to_(std::move(targets)) {}

    const Targets& targets() const { return to_; }

    // Adds the deferred actions of the step to `actions`. The event must not concern a local
    // transaction. `logged` is given in a replay, if the step's record is in the log already.
    Answer step(const commit::Event& event, Actions& actions, std::optional<Lsn> logged = {}) const;

  private:
    const Targets to_;
};

}  // namespace cinnabar::node

// The part of a Branch that the short path keeps. The mutex of the branch's shard protects it.
#pragma once

#include <atomic>
#include <cstdint>
#include <memory>
#include <optional>

#include "commit/call_tracker.hpp"
#include "commit/pending_applies.hpp"
#include "commit/protocol.hpp"
#include "node/actions.hpp"

namespace cinnabar::node {

// How far a transaction has come on the short path (promotion.hpp).
struct ShortState {
    enum class Stage : uint8_t {
        promoted,
        working,
        voting,
        replied,       // A leaf waits for the next call, a prepare request or the outcome.
        awaits_votes,  // A root has sent prepare requests.
        committed,
        aborted,
        awaits_acks,  // A root has notified its leaves and its own participants.
    };
    // A root is owned here and has called other nodes. A leaf has been called by its root alone.
    enum class Shape : uint8_t { local, root, leaf };

    // The same for one participant.
    struct Part {
        ServiceClass role = ServiceClass::stateless;
        bool is_asked = false, has_answered = false;
        Vote vote = Vote::none;
        bool is_notified = false;  // The short path has begun its notification.
        bool has_ended = false;    // It has returned from that, or from an early end.
        // The number of its prepare request. An owner asks only once, and leaves it at 0.
        uint32_t asked_as = 0;
        uint32_t request = 0;  // After a promotion, the machine's number for that request.
    };

    std::atomic<Stage> stage = Stage::promoted;  // A Work reads it without the mutex.
    Shape shape = Shape::local;
    std::optional<Lsn> commit_record = {};

    void move_to(Stage next) { stage.store(next, std::memory_order_relaxed); }
};

struct RootState {
    commit::CallTracker calls;
    commit::Debts pending_acks = {};
    commit::PendingApplies::Nodes pending_applies = {};  // They are set with `is_announced`.
    uint32_t missing_votes = 0;
    bool is_announced = false;  // The owner's thread sends the outcome, even after a promotion.
};

struct LeafState {
    uint32_t first_call = 0, last_call = 0;  // It has admitted these, and all between them.
    uint32_t handlers = 1;                   // So many of them have not returned.
    uint32_t returned_call = 0;              // Its handler has returned last.
    // What the participants were last asked for.
    enum class Poll : uint8_t { none, early, requested } poll = Poll::none;
    bool is_prepared = false;  // A volatile vote has no record.
    std::optional<Lsn> prepare_record = {};
    bool has_withdrawn = false;  // It was prepared before the last call.
    bool wants_applied = false;  // The commit has asked for that message.
    // What the thread that calls the participants has yet to do after a promotion.
    std::unique_ptr<Actions> resumed = {};
};

// Only the part for the transaction's shape is valid.
struct DistributedState {
    RootState root{commit::CallTracker()};
    LeafState leaf;
};

}  // namespace cinnabar::node

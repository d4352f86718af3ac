// The services of this node that are enlisted in a transaction: their running handlers, their
// votes, and whether they have been notified of the outcome.
//
// A service has at most one vote request outstanding. It is notified of the outcome only after its
// handlers have left and it has answered. Work that arrives while a request or a notification is
// outstanding makes that stale, and the service is asked or notified again.
#pragma once

#include <cstdint>
#include <vector>

#include "base/json.hpp"
#include "base/small_vector.hpp"
#include "commit/protocol.hpp"
#include "commit/step.hpp"

namespace cinnabar::commit {

// Returns what a service's answer counts as. A service that holds only locks is not ready for an
// early vote: the transaction could go on to take locks elsewhere after a restart has dropped
// these.
Vote counted_vote(Vote answer, bool early);
// Returns what a service's vote adds to that of its node.
inline Vote strength_of(Vote vote) {
    return vote == Vote::only_locks ? Vote::volatile_state : vote;
}
// Returns whether a service with this vote can do without the outcome.
bool is_reader(ServiceClass role, Vote vote);

// A service's answer to a vote request, as in VoteGiven.
struct ServiceVote {
    Vote vote = Vote::none;
    bool is_overruled = false;
    bool has_lock_free_readers = false;
};

class Enlistments {
  public:
    Enlistments() = default;
    // Restores the services that a prepare record lists.
    explicit Enlistments(const ServiceIds& prepared);

    // A handler of the service starts or ends. The first handler enlists the service.
    void enter(ServiceId id, ServiceClass role);
    void leave(ServiceId id);

    // Discards the votes of earlier rounds. Unless the vote is `early`, that is, for a reply, it
    // notifies the services of class `immediate` that commit has begun.
    void begin_round(bool early, const Step& step);
    // Asks each two-phase service that has no valid vote and no outstanding request.
    void request_votes(bool early, const Step& step);
    // Records the answer to the service's outstanding request. A stale answer is discarded. An
    // overruled one counts as volatile, so that the service is notified of the abort.
    void record_vote(ServiceId id, const ServiceVote& answer);
    // Returns the strongest vote, or `none` if a service was not ready to vote.
    Vote combined_vote() const;

    // Notifies every service that is ready for it, once `after` is durable. Returns whether all
    // services have finished with the transaction.
    bool notify(Ending ending, Lsn after, const Step& step);
    // The service has handled a notification. Returns false if none was outstanding.
    bool on_notified(ServiceId id);

    uint32_t running_handlers() const { return running_handlers_; }
    bool contains(ServiceId id) const { return find(id) != nullptr; }
    bool has_two_phase() const;
    // A one-phase service does not vote, but is notified of the outcome.
    bool has_one_phase() const;
    bool has_only_readers() const;
    // Returns whether a service that can be read without locks has voted `recoverable`.
    bool has_lock_free_readers() const;
    bool awaits_votes() const;
    bool is_asked(ServiceId id, uint32_t request) const;
    bool is_stale(ServiceId id) const;
    // Returns the services that have voted `recoverable`.
    ServiceIds recoverable() const;
    // Returns the services that are working, voting, or handling a notification.
    std::vector<ServiceId> busy() const;
    // Returns the first service that is working or voting, or 0.
    ServiceId blocking() const;

    void dump(JsonObject& json) const;

  private:
    struct Entry {
        ServiceId id;
        ServiceClass role = ServiceClass::two_phase;
        Vote vote = Vote::none;
        uint32_t handlers = 0;
        uint32_t request = 0;   // The number of the outstanding vote request, or 0.
        bool stale = false;     // Work arrived after the outstanding request or notification.
        bool answered = false;  // `vote` is the answer for the current round.
        bool notified = false;
        bool finished = false;  // Implies `notified`.
        bool has_lock_free_readers = false;

        bool is_active() const { return handlers > 0 || request != 0; }
        bool is_being_notified() const { return notified && !finished; }
        bool needs_outcome() const;
    };

    const Entry* find(ServiceId id) const;

    SmallVector<Entry, kUsualParticipants> entries_;
    uint32_t running_handlers_ = 0;  // The sum over entries_.
};

}  // namespace cinnabar::commit

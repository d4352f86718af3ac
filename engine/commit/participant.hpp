// This node as a participant in two-phase commit: its vote, and the log records that make the vote
// and the outcome survive a crash. The vote is the strongest of the enlisted services' votes.
//
//   working  Handlers run, or may still arrive.
//   voting   The services are being asked, for the coordinator or, early, for a reply.
//   voted    The vote is cast. New work withdraws it and leads back to `working`.
//
// A participant that has voted `volatile_state` or `recoverable` is prepared. It may no longer
// abort on its own, and must learn the outcome from the coordinator.
#pragma once

#include <cstdint>
#include <utility>

#include "base/json.hpp"
#include "commit/enlistments.hpp"
#include "commit/protocol.hpp"
#include "commit/step.hpp"

namespace cinnabar::commit {

class Participant {
  public:
    enum class Stage : uint8_t { working, voting, voted };

    // `lsn` is a record that may hold this node's copy of the outcome, or 0.
    explicit Participant(Lsn lsn = {}) : lsn_(lsn) {}
    // Restores a vote that an earlier incarnation logged at `lsn`.
    Participant(Vote vote, uint32_t serial, Lsn lsn)
        : stage_(Stage::voted), serial_(serial), vote_(vote), lsn_(lsn) {}

    Stage stage() const { return stage_; }
    Vote vote() const { return vote_; }
    bool has_voted() const { return stage_ == Stage::voted; }
    bool is_prepared() const {
        return has_voted() && (vote_ == Vote::volatile_state || vote_ == Vote::recoverable);
    }
    // Returns why the transaction can only abort, if that is so.
    const Cause& doom() const { return doom_; }
    // Returns the node that waits for the vote, if any does.
    const NodeLife& requester() const { return requester_; }
    // Returns the prepare record, or the outcome record after it, or 0 if there is neither. A vote
    // or an acknowledgement must not leave the node before this record is durable.
    Lsn lsn() const { return lsn_; }
    // Returns whether the service may answer `none`, that is, "not ready".
    bool may_defer(ServiceId id, const Enlistments& services) const {
        return early_ || services.is_stale(id);
    }

    // Makes the next vote `abort`. The first cause is kept.
    void veto(const Cause& cause) {
        if (!doom_) doom_ = cause;
    }
    void on_abort(const Cause& cause) { doom_ = cause; }

    // Phase one.
    void request_vote(const NodeLife& requester) { requester_ = requester; }
    // Like request_vote(), but a vote that has already left on a reply is taken again.
    void request_new_vote(const NodeLife& requester);
    NodeLife take_requester() { return std::exchange(requester_, {}); }
    // Starts a vote that rides on the reply to `call`, and holds that reply back.
    void begin_early_vote(const CallTag& call, Enlistments& services, const Step& step);
    SmallVector<CallTag, 1> take_held_replies() { return std::move(held_replies_); }
    // Starts a requested vote, and asks the services whose votes are missing. Returns true when
    // the vote can be cast. No handler may be running.
    bool collect_votes(Enlistments& services, const Step& step);
    void on_service_vote(ServiceId id, ServiceVote answer, Enlistments& services, const Step& step);
    // Casts the vote, or returns to `working` if a service was not ready.
    void cast_vote(const Enlistments& services, const Step& step);
    // Turns a prepared vote that has not left the node into `abort`.
    void fail_to_prepare(Reason reason, const Step& step);
    // Returns whether new work would invalidate the whole vote.
    bool is_invalidated_by_work() const;
    void withdraw_vote(const Step& step);

    // Fills in the serial number, the vote and the cause of this node's report.
    void sign(Report& report) const;
    // Takes a new serial number for the next report, unless the vote is cast.
    void renew_serial(const Step& step);

    // These return false, and change nothing, if the log is full.
    bool log_prepare(const Prepared& record, const Step& step);
    bool log_outcome(Outcome outcome, const Step& step);
    bool log_mismatch(const NodeLife& coordinator, Outcome heuristic, const Step& step);
    // The coordinator's commit record, in the same log, makes log_outcome() unnecessary.
    void skip_outcome_record() { lsn_ = {}; }

    void dump(JsonObject& json) const;

  private:
    bool log_lazily(const Record& record, const Step& step);
    void begin_vote(bool early, Enlistments& services, const Step& step);

    Stage stage_ = Stage::working;
    uint32_t serial_ = 0;  // The serial number of the last report.
    bool early_ = false;   // The last vote was begun for a reply.
    Vote vote_ = Vote::none;
    Cause doom_;
    Lsn lsn_;
    bool has_logged_prepare_ = false;  // Stays true after a withdrawal.
    NodeLife requester_;
    SmallVector<CallTag, 1> held_replies_;
};

}  // namespace cinnabar::commit

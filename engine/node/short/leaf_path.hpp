// The short path (promotion.hpp) at a node that a transaction's owner calls.
//
// The owner's node coordinates, and the handlers call no other node. When the last of them returns,
// the participants may vote for its reply. Otherwise they vote on request. Then the commit arrives.
// The ordering rules are those of the machine:
//   1. The prepare record is durable before the vote leaves.
//   2. A further call withdraws the vote in the log, before its own records.
//   3. The commit record is durable before the acknowledgement leaves.
//   4. The participants have applied the commit before the message `applied` leaves.
//
// Has no state of its own. The caller holds the mutex of the transaction's shard. A method that
// returns null or false has changed nothing, and the event is the machine's.
#pragma once

#include "node/driver.hpp"

namespace cinnabar::node {

class LeafPath {
  public:
    explicit LeafPath(Driver& driver) : to_(driver.targets()), driver_(driver) {}

    // Admits the first call, and returns the new branch.
    Branch* open(const commit::CallTag& call) const;
    bool admit_next(Branch& branch, const commit::CallTag& call) const;
    // The handler has returned. After true, the mutex is released and the reply will be sent.
    bool end_call(Branch& branch, uint32_t number, EarlyVote early, Services called,
                  ShardLock& lock) const;
    static bool can_prepare(const Branch& branch, const NodeLife& from,
                            const commit::Prepare& request);
    // Answers such a request, and releases the mutex.
    void prepare(Branch& branch, Services called, ShardLock& lock) const;
    // After true, call apply_commit(). The branch exists until then.
    bool take_commit(Branch& branch, const NodeLife& from, const commit::Ended& outcome) const;
    // Notifies the participants. Call it without the mutex.
    void apply_commit(Branch& branch, Services called) const;

  private:
    // All that a reply needs, since the branch may be gone when it leaves.
    struct Reply {
        Reply(const Branch& branch, std::optional<uint32_t> call_number);

        Tid tid;
        commit::CallSet::Run calls;
        std::optional<uint32_t> call;  // Without one, it answers a prepare request.
        uint32_t serial = 0;
        Vote vote = Vote::none;
        bool has_one_phase = false;
        bool only_locks = false;
        bool has_lock_free_readers = false;
    };

    bool is_from_root(const commit::CallTag& call) const;
    bool collect_votes(Branch& branch, Reply& reply, Services called, ShardLock& lock) const;
    bool cast_vote(Branch& branch, Reply& reply) const;
    void fill_report(const Reply& reply, commit::Report& report) const;
    void send_when_durable(Branch& branch, const Reply& reply, Services called,
                           ShardLock& lock) const;
    void send(const Reply& reply) const;
    Actions take_resumed(Branch& branch) const;
    void close(Branch& branch) const;

    const Stepper::Targets& to_;
    Driver& driver_;
};

}  // namespace cinnabar::node

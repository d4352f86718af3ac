// The branches that may be prepared at the server, and their outcomes. This is the participant's
// durable state.
//
// A branch is logged after PREPARE TRANSACTION has succeeded and before the vote. The record is
// lazy, and the force of the commit record covers it. So a committed transaction always has its
// branch in the log, and a branch that an earlier incarnation prepared without logging it has
// aborted. A branch stays in every checkpoint until the server has confirmed its outcome.
//
// A record is the line "XID SERVER GID". A checkpoint is the line "1 IDENTITY RECONCILED", followed
// by a line "STATE XID SERVER GID" for each branch of an ended transaction.
//
// Any thread. The ledger calls the node with its mutex held, as Service::checkpoint requires.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <mutex>
#include <span>
#include <string>
#include <vector>

#include "cinnabar/node.hpp"

namespace cinnabar::postgres {

struct Entry {
    enum class State : char {
        undecided = 'u',
        committed = 'c',
        aborted = 'a',
        presumed_aborted = 'p',  // Recovery found no commit record.
        unknown = 'k',           // The pool or the server is a copy, so an operator must decide.
    };

    std::string gid;
    uint64_t xid = 0;    // The server's transaction id, or 0 if PREPARE TRANSACTION got no answer.
    std::string server;  // As Session::server.
    State state = State::undecided;
    bool has_session = false;  // A Branch of this run will deliver the outcome. It is not stored.
};

class Ledger {
  public:
    using WriteCheckpoint = std::function<Result<void>(Bytes state, std::span<const Tid> open)>;

    explicit Ledger(WriteCheckpoint write) : write_(std::move(write)) {}

    // Errors: as Replay::next, except gap; unsupported_version; corrupt.
    Result<void> recover(Replay& replay);
    // Both are constant after recovery. A new identity may be used only after a checkpoint.
    const std::string& identity() const { return identity_; }
    bool is_identity_new() const { return is_identity_new_; }

    // Logs a prepared branch. Errors: as Question::append.
    Result<void> add(const Question& question, Entry entry);
    bool is_undecided(const Tid& tid) const;
    // Records the outcome, if the transaction has a logged branch.
    void decide(const Tid& tid, Entry::State state);
    // Leaves a decided branch to the resolver. It need not have been logged.
    void hand_over(Entry entry);
    // The server has confirmed the outcome, or never will.
    void forget(const std::string& gid);

    // Returns the branches without a session.
    std::vector<Entry> detached() const;
    bool has_branch_outside(const std::string& server) const;

    // The server held no unlogged branch of any incarnation up to this one. If one appears later,
    // it may be a committed one that was forgotten after a run against a copy of the server.
    uint32_t reconciled() const;
    void set_reconciled(uint32_t incarnation);

    // Errors: as Service::checkpoint.
    Result<void> checkpoint();
    // Bounds the number of branches that the next recovery has to verify.
    Result<void> checkpoint_if_due();

  private:
    Result<void> read_checkpoint(Bytes state);
    Result<void> write_checkpoint();

    const WriteCheckpoint write_;
    std::string identity_;
    bool is_identity_new_ = false;
    mutable std::mutex mutex_;
    std::map<Tid, Entry> undecided_;
    std::map<std::string, Entry> decided_;  // By gid.
    uint32_t reconciled_ = 0;
    uint64_t forgotten_since_checkpoint_ = 0;
};

}  // namespace cinnabar::postgres

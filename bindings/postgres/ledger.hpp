// The branches that may be prepared at the server, and their outcomes. This is the participant's
// durable state.
//
// A branch is logged after PREPARE TRANSACTION has succeeded and before the vote. The record is
// lazy, and the force of the commit record covers it. So a committed transaction always has its
// branch in the log, and a branch that an earlier incarnation prepared without logging it has
// aborted. A branch stays in every checkpoint until the server has confirmed its outcome, and then
// moves to the history.
//
// A record of kind 1 is the line "XID SERVER GID POSITION". One of kind 2 is the gid of a confirmed
// branch. A checkpoint is the line "2 IDENTITY HISTORY SERVER XID POSITION", followed by a line
// "STATE XID SERVER GID" for each branch of an ended transaction. A position is "TIMELINE LSN", and
// optionally " SERVER_START". Version 1 has no kind 2, no positions, and the first line
// "1 IDENTITY RECONCILED".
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
#include "postgres/history.hpp"
#include "postgres/session.hpp"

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
    bool has_session = false;   // A Branch of this run will deliver the outcome. It is not stored.
    WalPosition position = {};  // The server has prepared the branch after this position.
};

class Ledger {
  public:
    using WriteCheckpoint = std::function<Result<void>(Bytes state, std::span<const Tid> open)>;
    using AppendHint = std::function<void(Bytes record, uint16_t kind)>;

    Ledger(WriteCheckpoint write, AppendHint hint)
        : write_(std::move(write)), hint_(std::move(hint)) {}

    // Errors: as Replay::next, except gap; unsupported_version; corrupt.
    Result<void> recover(Replay& replay);
    // Both are constant after recovery. A new identity may be used only after a checkpoint.
    const std::string& identity() const { return identity_; }
    bool is_identity_new() const { return is_identity_new_; }

    // These are as in History.
    void start_run(uint32_t incarnation);
    Serial begin_branch();
    bool has_begun_in_this_run(const Serial& serial) const;
    void set_reconciled();
    // A branch that may have been prepared is forgotten or handed over before this call.
    void end_branch(const Serial& serial, bool may_have_prepared);

    // Logs a prepared branch. Errors: as Question::append.
    Result<void> add(const Question& question, Entry entry);
    bool is_undecided(const Tid& tid) const;
    // Records the outcome, if the transaction has a logged branch.
    void decide(const Tid& tid, Entry::State state);
    // Leaves a decided branch to the resolver. It need not have been logged.
    void hand_over(Entry entry);
    // The server has confirmed the outcome, or never will.
    void forget(const std::string& gid);

    struct Snapshot {
        std::vector<Entry> detached;  // The branches without a session.
        History history;
    };
    Snapshot snapshot() const;
    bool has_branch_outside(const std::string& server) const;

    // The committed branch that was prepared last. A server that lacks it has lost commits.
    struct NewestCommit {
        std::string server = "-";
        uint64_t xid = 0;
        WalPosition position;

        friend bool operator==(const NewestCommit&, const NewestCommit&) = default;
    };
    NewestCommit newest_commit() const;
    // Returns false if it is no longer the newest.
    bool drop_newest_commit(const NewestCommit& lost);

    // Errors: as Service::checkpoint.
    Result<void> checkpoint();
    // Bounds the number of records that the next recovery has to read.
    Result<void> checkpoint_if_due();

  private:
    Result<void> read_checkpoint(Bytes state);
    Result<void> read_record(const Written& record);
    Result<void> write_checkpoint();
    void add_decided(Entry entry);
    bool move_to_history(const std::string& gid);

    const WriteCheckpoint write_;
    const AppendHint hint_;
    std::string identity_;
    bool is_identity_new_ = false;
    mutable std::mutex mutex_;
    std::map<Tid, Entry> undecided_;
    std::map<std::string, Entry> decided_;  // By gid.
    History history_;
    NewestCommit newest_;
    uint64_t forgotten_since_checkpoint_ = 0;
};

}  // namespace cinnabar::postgres

// A base for participants that keep their state in memory and log its changes (redo logging).
//
// The subclass says how a record changes the state, and how the state is saved. The base takes
// locks, logs records, votes, applies the records of a transaction when it commits, writes a
// checkpoint when the log is low on space, and recovers. engine/doc/SERVICES.md has an example.
//
// Isolation. Transactions are serialisable if each call names all the keys that it reads or that
// its record changes. Recovery applies records in the order of the log, so records of concurrent
// transactions that hold no conflicting lock must commute.
//
// Threads. Any thread may call any method. apply(), save(), load() and the function passed to
// read() run one at a time, so the state needs no mutex. They must not call the node or a
// participant. The participant pauses while it writes a checkpoint.
//
// Durability. A record is durable, and visible to other transactions, when its commit returns. A
// transaction that is in doubt after a restart holds the locks that it had at its last write.
//
// Errors of lock(), read() and write(): as LockTable::acquire; invalid_argument (the call was made
// from one of the functions above); failed (apply() threw, so the state may be wrong: the commit
// is in the log, and the node must be opened again).
#pragma once

#include <functional>
#include <mutex>
#include <optional>
#include <span>
#include <string>
#include <unordered_map>
#include <vector>

#include "cinnabar/locks.hpp"
#include "cinnabar/node.hpp"

namespace cinnabar {

// A record is a list of byte strings, such as a key and a value.
using Fields = std::vector<std::string>;

class LoggedState : public Service {
  public:
    using Emit = std::function<void(const Fields&)>;
    using Look = std::function<void(std::span<const Fields> own_records)>;

    explicit LoggedState(std::string name);

    // Locks the keys until the transaction ends.
    Result<void> lock(const Tid& tid, const KeyRange& keys, LockMode mode);
    // Saves the state now, so that the next recovery is short. It is durable at return.
    // Errors: as CheckpointWriter::finish; invalid_argument and failed, as above, or save() threw.
    Result<void> write_checkpoint();

  protected:
    // Applies a record of a committed transaction, also during recovery. It must accept every
    // record that write() has logged, so validate before writing.
    virtual void apply(const Fields& record) = 0;
    // Emits records from which load() rebuilds the state. They are not held in memory together.
    virtual void save(const Emit& emit) const = 0;
    // Receives the records of the last checkpoint, in order. By default it calls apply().
    virtual void load(const Fields& record) { apply(record); }

    // Takes a shared lock, and calls `look`, which may read the state. The state has only committed
    // changes, so `look` is given the records that this transaction has written, oldest first.
    Result<void> read(const Tid& tid, const KeyRange& keys, const Look& look);
    // Takes an exclusive lock, and logs the record. If the record cannot be logged, the transaction
    // is doomed. Errors: also as Work::append; `full` only after 4 s without room.
    Result<void> write(const Tid& tid, const KeyRange& keys, Fields record);

  private:
    struct Pending {
        std::vector<Fields> records;
        size_t logged_locks = 0;
    };

    Result<void> recover(Replay& replay) final;
    std::optional<Vote> vote(const Question& question) final;
    void end(const Tid& tid, Ending how) final;
    Result<void> checkpoint_for_space() final { return write_checkpoint(); }

    Result<void> replay_record(const Written& written);
    Result<void> try_write(const Tid& tid, const KeyRange& keys, Fields& record);
    Result<Work> acquire(const Tid& tid, const Lock& lock);
    Result<void> check_state() const;

    LockTable locks_;
    std::mutex mutex_;  // It guards the subclass's state and the members below.
    std::unordered_map<Tid, Pending> pending_;
    bool has_missed_a_commit_ = false;
};

}  // namespace cinnabar

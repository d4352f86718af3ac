// An ordered store of byte strings that takes part in transactions, and has snapshots.
//
//   KeyValueStore store("store");
//   auto node = Node::open("pool", {.services = {&store}});
//   run_transaction(**node, [&](const Tid& tid) { return store.put(tid, "ore", "cinnabar"); });
//   store.snapshot()->get("ore");
//
// All that a transaction has read is durable when its commit or abort returns. On a disk, a commit
// of this node alone releases its locks in the store when its record is appended, so that the
// writers of one key share their syncs. Only an owner's read with LockMode::exclusive sees such a
// commit before it is durable, so answer from that value after the transaction has ended. Shared
// reads, the reads of handlers and snapshots see only what is durable.
//
// Isolation. The calls that take a Tid are serialisable, and see the transaction's own writes. They
// hold their locks until it ends. Keys are ordered as unsigned bytes. A key or a value may be
// empty.
//
// Ownership. The store outlives its node. All rows are in memory, and the pool has their log and
// their checkpoints. The calls copy their arguments.
//
// Threads. Any thread may call any method. The forms whose names end in _async hold no thread while
// they wait (cinnabar/wait.hpp), and `done` may run within the call. Wait for `done` of a write
// before a commit, and before another call for its key.
//
// Durability. A write is durable when its commit returns.
//
// Errors of the calls that take a Tid: as LockTable::acquire; record_too_large (a key or a value
// exceeds its limit; the transaction can go on); failed (memory ran out while a commit was applied:
// open the node again). A write also fails as LoggedState::write, and then dooms the transaction. A
// read also fails as Stream::force. Node::open fails with unsupported_version if another
// kind of participant, or a newer release, has written under the store's name.
#pragma once

#include <cstddef>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "cinnabar/logged_state.hpp"

namespace cinnabar {

namespace services {
class CommittedRows;
class RangeScan;
struct FrozenRows;
}  // namespace services

struct ScanOptions {
    std::optional<size_t> limit = {};  // The scan ends after so many rows.
    bool reverse = false;              // It begins with the greatest key of the same range.
    LockMode mode = LockMode::shared;  // A snapshot ignores this.
};

class KeyValueStore final : public LoggedState {
  public:
    static constexpr size_t kKeyBytesMax = size_t{64} << 10;
    static constexpr size_t kValueBytesMax = size_t{64} << 20;

    using Value = std::optional<std::string>;  // It is empty if the key does not exist.
    using Rows = std::vector<std::pair<std::string, std::string>>;
    // It returns whether the scan goes on. The views are valid until it returns.
    using Visit = std::function<bool(std::string_view key, std::string_view value)>;

    // The rows of this store at one moment. It has every commit that had returned at any node, and
    // nothing that is not durable. Only a commit that a restart or a lost session has left in doubt
    // here is missing, until its outcome arrives. A snapshot of another store is of another
    // moment. A transaction must not base a write on a snapshot.
    //
    // Its reads take no lock and cannot fail, and any number of threads may read at once. A copy
    // shares the rows. It may outlive the store, and keeps at most one copy of the rows in memory.
    // After a move it may only be assigned or destroyed.
    class Snapshot {
      public:
        // The view is valid until this object is renewed, assigned or destroyed.
        std::optional<std::string_view> get(std::string_view key) const;
        // A range that ends before it begins has no rows.
        void scan(const KeyRange& keys, const Visit& visit, const ScanOptions& options = {}) const;
        // Moves on to the present, which takes no mutex if nothing has been committed since. No
        // other thread may use this object, or destroy the node, meanwhile. Errors: as snapshot().
        Result<void> renew();

      private:
        friend KeyValueStore;
        explicit Snapshot(std::shared_ptr<services::FrozenRows> frozen)
            : frozen_(std::move(frozen)) {}

        std::shared_ptr<services::FrozenRows> frozen_;
    };

    // The name identifies the store in the pool.
    explicit KeyValueStore(std::string name);
    ~KeyValueStore() override;

    // Pass `exclusive` if a write of the key will follow: two such transactions then queue, where
    // they would otherwise deadlock. A read may wait for a sync.
    Result<Value> get(const Tid& tid, std::string_view key, LockMode mode = LockMode::shared);
    Result<void> put(const Tid& tid, std::string_view key, std::string_view value);
    // It is no error if the key does not exist.
    Result<void> erase(const Tid& tid, std::string_view key);

    // Returns the rows of a range, such as KeyRange::with_prefix("a/") or KeyRange::all(). It locks
    // the range up to its last row if it reaches the limit, and otherwise the whole range.
    // Errors: also invalid_argument (the range ends before it begins).
    Result<Rows> scan(const Tid& tid, const KeyRange& keys, const ScanOptions& options = {});
    // The same in constant memory. `visit` may call the store, and the scan does not see what it
    // writes. Without a limit, the scan locks at most twice as many rows as it has visited. An
    // error may follow some of the rows.
    Result<void> scan(const Tid& tid, const KeyRange& keys, const Visit& visit,
                      const ScanOptions& options = {});

    // After `cancelled` nothing was written, and the transaction can go on. `done` of a scan
    // receives no_memory if the rows do not fit into memory.
    Result<PendingWait> get_async(const Tid& tid, std::string_view key, LockMode mode,
                                  std::function<void(Result<Value>)> done);
    Result<PendingWait> get_async(const Tid& tid, std::string_view key,
                                  std::function<void(Result<Value>)> done) {
        return get_async(tid, key, LockMode::shared, std::move(done));
    }
    Result<PendingWait> put_async(const Tid& tid, std::string_view key, std::string_view value,
                                  std::function<void(Result<void>)> done);
    Result<PendingWait> erase_async(const Tid& tid, std::string_view key,
                                    std::function<void(Result<void>)> done);
    Result<PendingWait> scan_async(const Tid& tid, const KeyRange& keys, const ScanOptions& options,
                                   std::function<void(Result<Rows>)> done);

    // It takes constant time, and waits for no lock and no sync, but for a commit that is being
    // applied. After the node has closed, it returns the last rows.
    // Errors: failed (no node has opened the store; as above); forked.
    Result<Snapshot> snapshot();
    // They are zero before a node has opened the store, and in a forked child.
    StoreCounters counters();

  private:
    class Hooks;

    void apply(const Fields& record) override;
    void save(const Emit& emit) const override;
    CheckpointSnapshot snapshot_for_checkpoint() override;
    void apply_commit(services::PendingWrites& writes, Lsn undurable) override;
    Lsn last_undurable_read(const Tid& tid) override;
    bool can_replay_record(const Fields& record) const override;
    bool has_lock_free_readers() const noexcept override { return true; }

    bool must_await(const Tid& tid, Lsn early_commit, LockMode mode) const;
    services::RangeScan begin_scan(const Tid& tid, const KeyRange& keys, const ScanOptions& options,
                                   bool may_stop);
    Result<void> scan_in_steps(const Tid& tid, const KeyRange& keys, const ScanOptions& options,
                               bool may_stop, const std::function<bool(Rows&)>& take);

    const std::shared_ptr<services::CommittedRows> rows_;
    const std::unique_ptr<Hooks> hooks_;
};

}  // namespace cinnabar

// The rows of a KeyValueStore, as its commits have left them.
//
// The tree has only durable commits, so a snapshot of it needs no wait. A commit that has released
// its locks early stays beside the tree until a later call finds it durable. Only reads under locks
// and checkpoints see it there. COMMIT.md has the crash argument.
//
// Any thread may call any method. Its mutex is taken last. Make it with std::make_shared, because
// snapshots may outlive the store.
#pragma once

#include <atomic>
#include <memory>
#include <mutex>
#include <span>
#include <string>

#include "base/fork_guard.hpp"
#include "base/shards.hpp"
#include "base/spinning_mutex.hpp"
#include "cinnabar/logged_state.hpp"
#include "services/key_value/early_commits.hpp"
#include "services/key_value/snapshot_tree.hpp"

namespace cinnabar::services {

class CommittedRows;

// The rows of one moment.
struct FrozenRows {
    FrozenRows(std::shared_ptr<CommittedRows> of, SnapshotTree& tree, uint64_t changes_so_far)
        : rows(std::move(of)), changes(changes_so_far), version(tree) {}

    const std::shared_ptr<CommittedRows> rows;
    const uint64_t changes;
    SnapshotTree::Version version;
};

class CommittedRows : public std::enable_shared_from_this<CommittedRows> {
  public:
    explicit CommittedRows(std::string name) : name_(std::move(name)) {}

    // Recovery has ended. The log is null if no commit will follow, and after that it is not used.
    void attach(const Stream* log);
    // Applies the records of a transaction whose commit is durable.
    void apply(std::span<const Fields> records);
    // The same for one whose commit record may not be. It moves from the records.
    void apply_early(Lsn commit, std::span<Fields> records);

    // Calls `visit` with the tree's root and the changes that override it, under the mutex.
    template <class Visit>
    void read(const Visit& visit) {
        const std::lock_guard lock(mutex_);
        visit(tree_.root(), early_.changes());
    }
    // Returns the last commit that has changed one of these keys, or LSN 0 if all are durable.
    Lsn last_undurable_in(const LockView& keys);
    bool is_durable(Lsn commit) const;

    // Errors: failed (recovery has not ended, or a commit could not be applied); forked.
    Result<std::shared_ptr<FrozenRows>> freeze();
    // Whether freeze() would return the same rows. It takes no mutex.
    bool is_current(const FrozenRows& frozen) const;
    // The state includes the early commits, because a checkpoint's record follows theirs.
    LoggedState::CheckpointSnapshot freeze_for_checkpoint();
    StoreCounters counters();

  private:
    static constexpr Lsn kNoCommit{UINT64_MAX};

    bool is_forked() const { return alive_word().load(std::memory_order_relaxed) != process_; }
    // The caller of these holds the mutex.
    std::shared_ptr<FrozenRows> freeze_tree();
    void apply_durable_commits();
    void apply_to_tree(std::span<const Fields> records);

    const std::string name_;
    std::atomic<uint32_t> process_ = 0;  // It is 0 until recovery has ended.

    // Readers look at these without the mutex.
    alignas(kFalseSharingBytes) std::atomic<uint64_t> changes_ = 0;  // It counts the tree's.
    std::atomic<Lsn> oldest_early_ = kNoCommit;
    std::atomic<const Stream*> log_ = nullptr;

    alignas(kFalseSharingBytes) SpinningMutex mutex_;
    SnapshotTree tree_;
    EarlyCommits early_;
    bool has_missed_a_commit_ = false;
};

}  // namespace cinnabar::services

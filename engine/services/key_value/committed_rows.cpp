#include "services/key_value/committed_rows.hpp"

#include <array>
#include <utility>
#include <vector>

#include "base/check.hpp"
#include "commit/mutant.hpp"
#include "services/key_value/cursors.hpp"
#include "services/key_value/row_record.hpp"

namespace cinnabar::services {

void CommittedRows::attach(const Stream* log) {
    const std::lock_guard lock(mutex_);
    if (!has_missed_a_commit_) apply_durable_commits();
    log_ = log;
    process_ = begin_life();
}

// --- Commits ------------------------------------------------------------------------------------

// An early commit that has changed one of these keys precedes this one in the log, so it is durable
// too. The flag stays set if memory runs out in between.
void CommittedRows::apply(std::span<const Fields> records) {
    const std::lock_guard lock(mutex_);
    CNB_CHECK(!has_missed_a_commit_);
    has_missed_a_commit_ = true;
    if (!commit::mutant(commit::Mutant::store_direct_commit_overtakes)) apply_durable_commits();
    apply_to_tree(records);
    has_missed_a_commit_ = false;
}

void CommittedRows::apply_early(Lsn commit, std::span<Fields> records) {
    const std::lock_guard lock(mutex_);
    CNB_CHECK(!has_missed_a_commit_ && log_ != nullptr, {"lsn", commit.value});
    has_missed_a_commit_ = true;
    apply_durable_commits();
    oldest_early_ = std::min(oldest_early_.load(), commit);
    if (commit::mutant(commit::Mutant::store_tree_not_durable)) apply_to_tree(records);
    early_.add(commit, records);
    has_missed_a_commit_ = false;
}

// If memory runs out, the commit still overrides its part in the tree, and the next call repeats
// it.
void CommittedRows::apply_durable_commits() {
    while (is_durable(oldest_early_.load(std::memory_order_relaxed))) {
        apply_to_tree(*early_.commits().begin()->second);
        early_.remove_oldest();
        oldest_early_ = early_.commits().empty() ? kNoCommit : early_.commits().begin()->first;
    }
}

void CommittedRows::apply_to_tree(std::span<const Fields> records) {
    changes_.store(changes_.load(std::memory_order_relaxed) + 1, std::memory_order_release);
    std::array<std::string_view, SnapshotTree::kPrefetchedPathsMax> keys;
    while (!records.empty()) {
        const std::span<const Fields> group = records.first(std::min(records.size(), keys.size()));
        std::ranges::transform(group, keys.begin(), [](const Fields& record) {
            return is_marker(record) ? std::string_view() : key_in(record);
        });
        tree_.prefetch_paths(std::span(keys).first(group.size()));
        for (const Fields& record : group) {
            if (const auto value = value_in(record))
                tree_.put(key_in(record), *value);
            else if (!is_marker(record))
                tree_.erase(key_in(record));
        }
        records = records.subspan(group.size());
    }
}

bool CommittedRows::is_durable(Lsn commit) const {
    if (commit == kNoCommit) return false;
    const Stream* const log = log_.load(std::memory_order_acquire);
    return log != nullptr && commit < log->durable();
}

Lsn CommittedRows::last_undurable_in(const LockView& keys) {
    if (oldest_early_ == kNoCommit) return {};
    const std::lock_guard lock(mutex_);
    const Lsn last = early_.last_in(keys);
    return is_durable(last) ? Lsn{} : last;
}

// --- Snapshots ----------------------------------------------------------------------------------

// In a forked child a snapshot is never released, because a thread of the parent may hold a mutex.
std::shared_ptr<FrozenRows> CommittedRows::freeze_tree() {
    struct Holder {
        Holder(CommittedRows& of, uint64_t changes)
            : frozen(of.shared_from_this(), of.tree_, changes) {}
        Holder(const Holder&) = delete;
        Holder& operator=(const Holder&) = delete;
        ~Holder() {
            if (!frozen.rows->is_forked()) frozen.~FrozenRows();
        }
        union {
            FrozenRows frozen;
        };
    };
    auto holder = std::make_shared<Holder>(*this, changes_.load(std::memory_order_relaxed));
    return {holder, &holder->frozen};
}

Result<std::shared_ptr<FrozenRows>> CommittedRows::freeze() {
    if (process_ == 0)
        return fail(Errc::failed,
                    "store '" + name_ + "' is not part of a node: add it to NodeOptions");
    if (is_forked())
        return fail(Errc::forked, "store '" + name_ + "' belongs to the parent process");
    const std::lock_guard lock(mutex_);
    if (has_missed_a_commit_)
        return fail(
            Errc::failed,
            "store '" + name_ + "' ran out of memory, and lacks a commit: open the node again");
    if (!commit::mutant(commit::Mutant::store_snapshot_lags)) apply_durable_commits();
    return freeze_tree();
}

// A thread that moves a commit into the tree counts the change before it removes the commit. So the
// loads must be in this order.
bool CommittedRows::is_current(const FrozenRows& frozen) const {
    if (commit::mutant(commit::Mutant::store_renewal_lags)) return changes_ == frozen.changes;
    return !is_forked() && !is_durable(oldest_early_.load(std::memory_order_acquire)) &&
           changes_.load(std::memory_order_acquire) == frozen.changes;
}

LoggedState::CheckpointSnapshot CommittedRows::freeze_for_checkpoint() {
    const std::lock_guard lock(mutex_);
    CNB_CHECK(!has_missed_a_commit_);
    std::vector<EarlyCommits::Records> early;
    for (const auto& [commit, records] : early_.commits()) early.push_back(records);
    if (commit::mutant(commit::Mutant::store_checkpoint_omits_early)) early.clear();
    return [frozen = freeze_tree(), early = std::move(early)](const LoggedState::Emit& emit) {
        emit({std::string(kRowTag)});
        const KeyRange all = KeyRange::all();
        Fields put = row_record({}, "");
        for (TreeCursor cursor(frozen->version.root, all, false); cursor.row(); cursor.advance()) {
            put[1] = cursor.row()->key();
            put[2] = cursor.row()->value();
            emit(put);
        }
        for (const EarlyCommits::Records& records : early)
            for (const Fields& record : *records) emit(record);
    };
}

StoreCounters CommittedRows::counters() {
    if (process_ == 0 || is_forked()) return {};
    const Generations::Usage snapshots = tree_.versions();
    const std::lock_guard lock(mutex_);
    if (!has_missed_a_commit_) apply_durable_commits();
    return {tree_.rows(), tree_.bytes(), snapshots.pins, snapshots.greatest_age};
}

}  // namespace cinnabar::services

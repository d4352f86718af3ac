#include "cinnabar/key_value_store.hpp"

#include <algorithm>
#include <utility>

#include "base/check.hpp"
#include "commit/mutant.hpp"
#include "node/participants/store_hooks.hpp"
#include "services/key_value/async_scan.hpp"
#include "services/key_value/committed_rows.hpp"
#include "services/key_value/range_scan.hpp"
#include "services/key_value/row_record.hpp"
#include "services/state/state_parts.hpp"

namespace cinnabar {

using services::RangeScan;

namespace {

Result<void> check_sizes(std::string_view key, std::string_view value = {}) {
    const auto refuse = [](const char* what, size_t bytes, size_t limit) {
        return fail(Errc::record_too_large,
                    std::string("a ") + what + " of " + std::to_string(bytes) +
                        " bytes is too long for a KeyValueStore: the limit is " +
                        std::to_string(limit) + " bytes");
    };
    if (key.size() > KeyValueStore::kKeyBytesMax)
        return refuse("key", key.size(), KeyValueStore::kKeyBytesMax);
    if (value.size() > KeyValueStore::kValueBytesMax)
        return refuse("value", value.size(), KeyValueStore::kValueBytesMax);
    return {};
}

Result<void> check_bounds(const KeyRange& keys) {
    if (!keys.end || keys.begin <= *keys.end) return {};
    return fail(Errc::invalid_argument,
                "the range of a scan ends before it begins: give the smaller key first, also in "
                "reverse");
}

}  // namespace

class KeyValueStore::Hooks final : public node::StoreHooks {
  public:
    explicit Hooks(KeyValueStore& store) : store_(store) {}

  private:
    void attach(const Stream* log) override { store_.rows_->attach(log); }
    // Some later call moves an early commit into the tree, and must not take long for that.
    bool accepts_early_end(const Tid& tid) override {
        constexpr size_t kWritesMax = 256;
        auto& shard = store_.parts_->pending.of(tid);
        const std::lock_guard lock(shard.mutex);
        const services::PendingWrites* const own = shard.states.find(tid);
        return own == nullptr || own->records().size() <= kWritesMax;
    }
    void end_early(const Tid& tid, Lsn commit) override {
        store_.finish(tid, Ending::committed, commit);
    }
    StoreCounters counters() override { return store_.counters(); }

    KeyValueStore& store_;
};

KeyValueStore::KeyValueStore(std::string name)
    : LoggedState(std::move(name)),
      rows_(std::make_shared<services::CommittedRows>(this->name())),
      hooks_(std::make_unique<Hooks>(*this)) {
    store_hooks_ = hooks_.get();
}

KeyValueStore::~KeyValueStore() = default;

// --- Writes -------------------------------------------------------------------------------------

Result<void> KeyValueStore::put(const Tid& tid, std::string_view key, std::string_view value) {
    if (auto valid = check_sizes(key, value); !valid) return valid;
    return write(tid, key, services::row_record(key, value));
}

Result<void> KeyValueStore::erase(const Tid& tid, std::string_view key) {
    if (auto valid = check_sizes(key); !valid) return valid;
    return write(tid, key, services::row_record(key, {}));
}

Result<PendingWait> KeyValueStore::put_async(const Tid& tid, std::string_view key,
                                             std::string_view value,
                                             std::function<void(Result<void>)> done) {
    return check_sizes(key, value).and_then([&] {
        return write_async(tid, key, services::row_record(key, value), std::move(done));
    });
}

Result<PendingWait> KeyValueStore::erase_async(const Tid& tid, std::string_view key,
                                               std::function<void(Result<void>)> done) {
    return check_sizes(key).and_then(
        [&] { return write_async(tid, key, services::row_record(key, {}), std::move(done)); });
}

// --- Reads --------------------------------------------------------------------------------------

// The owner's exclusive read does not wait here, because the writers of a key would then share no
// sync. The end of the transaction waits instead.
bool KeyValueStore::must_await(const Tid& tid, Lsn early_commit, LockMode mode) const {
    if (early_commit.value == 0 || rows_->is_durable(early_commit)) return false;
    return mode == LockMode::shared || !node::defer_wait_for(*this, tid, early_commit);
}

Result<KeyValueStore::Value> KeyValueStore::get(const Tid& tid, std::string_view key,
                                                LockMode mode) {
    Value value;
    Lsn early_commit;
    const auto look_at_commits = [&](const services::TreeNode* root,
                                     const services::EarlyCommits::Changes& early) {
        if (const auto change = early.find(key); change != early.end()) {
            value = services::value_in(*change->second.record);
            if (value || !commit::mutant(commit::Mutant::store_get_ignores_erase))
                early_commit = change->second.commit;
        } else if (const services::Row* const row = services::find_row(root, key)) {
            value = row->value();
        }
    };
    const auto look = [&](std::span<const Fields* const> own) {
        if (own.empty())
            rows_->read(look_at_commits);
        else
            value = services::value_in(*own.back());
    };
    Result<void> done = check_sizes(key);
    if (done) done = look_up(tid, key, std::ref(look), mode);
    if (commit::mutant(commit::Mutant::store_get_does_not_wait)) early_commit = {};
    if (done && must_await(tid, early_commit, mode)) done = force(early_commit);
    if (!done) return fail(std::move(done.error()));
    return value;
}

RangeScan KeyValueStore::begin_scan(const Tid& tid, const KeyRange& keys,
                                    const ScanOptions& options, bool may_stop) {
    const auto read = [this, tid, mode = options.mode](const KeyRange& piece, const auto& look) {
        return read_own_writes(tid, piece, mode, look);
    };
    return {*rows_, read, keys, options, may_stop};
}

// `take` receives the rows of each step, and returns whether the scan goes on. A handler takes its
// turn on the whole range, so that the transaction's other handlers cannot write between two
// pieces.
Result<void> KeyValueStore::scan_in_steps(const Tid& tid, const KeyRange& keys,
                                          const ScanOptions& options, bool may_stop,
                                          const std::function<bool(Rows&)>& take) {
    if (auto valid = check_bounds(keys); !valid) return valid;
    RangeScan scan = begin_scan(tid, keys, options, may_stop);
    if (scan.is_finished()) return lock(tid, {{}, ""}, options.mode);
    const LockView whole = LockView::of(keys, options.mode);
    if (auto* const handler = HandlerTurns::Handler::current(tid); handler && !whole.is_empty())
        if (auto taken = handler->take_turn(&parts_->locks, whole); !taken) return taken;
    for (Rows rows; !scan.is_finished(); rows.clear()) {
        if (!scan.has_piece())
            if (auto piece = scan.next_piece(); !piece) return fail(std::move(piece.error()));
        if (auto done = scan.read(rows); !done) return done;
        if (must_await(tid, scan.last_early_commit(), options.mode) &&
            !commit::mutant(commit::Mutant::store_scan_does_not_wait))
            if (auto done = force(scan.last_early_commit()); !done) return done;
        if (!take(rows)) break;
    }
    return {};
}

Result<void> KeyValueStore::scan(const Tid& tid, const KeyRange& keys, const Visit& visit,
                                 const ScanOptions& options) {
    if (!visit) return fail(Errc::invalid_argument, "the function for a scan's rows is empty");
    return scan_in_steps(tid, keys, options, true, [&](const Rows& rows) {
        return std::ranges::all_of(rows,
                                   [&](const auto& row) { return visit(row.first, row.second); });
    });
}

Result<KeyValueStore::Rows> KeyValueStore::scan(const Tid& tid, const KeyRange& keys,
                                                const ScanOptions& options) {
    Rows all;
    const auto add = [&](Rows& rows) {
        std::ranges::move(rows, std::back_inserter(all));
        return true;
    };
    return scan_in_steps(tid, keys, options, false, add).map([&] { return std::move(all); });
}

Result<PendingWait> KeyValueStore::get_async(const Tid& tid, std::string_view key, LockMode mode,
                                             std::function<void(Result<Value>)> done) {
    if (auto valid = check_sizes(key).and_then([&] { return detail::check_completion(done); });
        !valid)
        return fail(std::move(valid.error()));
    return scan_async(tid, key, {.mode = mode}, [done = std::move(done)](Result<Rows> rows) {
        if (!rows) return done(fail(std::move(rows.error())));
        done(rows->empty() ? Value() : std::move(rows->front().second));
    });
}

// A later piece is locked outside of the calling handler, so the handler takes its turn on the
// whole range now. If it must wait for that turn, one lock covers the whole range too.
Result<PendingWait> KeyValueStore::scan_async(const Tid& tid, const KeyRange& keys,
                                              const ScanOptions& options,
                                              std::function<void(Result<Rows>)> done) {
    using Next = services::AsyncScan::Next;
    if (auto valid = check_bounds(keys).and_then([&] { return detail::check_completion(done); });
        !valid)
        return fail(std::move(valid.error()));
    const LockMode mode = options.mode;
    const LockView whole = LockView::of(keys, mode);
    auto* const handler = HandlerTurns::Handler::current(tid);
    std::optional<KeyRange> all_at_once;
    if (handler != nullptr && options.limit && !whole.is_empty() &&
        !handler->try_take_turn(&parts_->locks, whole))
        all_at_once = keys;
    const auto lock = [this, tid, mode, all_at_once](const KeyRange& piece, Next next) {
        return lock_async(tid, all_at_once.value_or(piece), mode, std::move(next));
    };
    const auto await_commit = [this, tid, mode](Lsn commit,
                                                Next next) -> std::optional<Result<PendingWait>> {
        if (!must_await(tid, commit, mode)) return {};
        if (commit::mutant(commit::Mutant::store_async_read_does_not_wait)) return {};
        return node::force_async(*this, commit, std::move(next));
    };
    return std::make_shared<services::AsyncScan>(begin_scan(tid, keys, options, false),
                                                 services::AsyncScan::Waits{lock, await_commit},
                                                 std::move(done))
        ->start();
}

Result<KeyValueStore::Snapshot> KeyValueStore::snapshot() {
    return rows_->freeze().map([](auto frozen) { return Snapshot(std::move(frozen)); });
}

StoreCounters KeyValueStore::counters() {
    return rows_->counters();
}

// --- Commits, checkpoints and recovery ----------------------------------------------------------

// Only a transaction that holds an exclusive lock can have read an early commit without a wait.
Lsn KeyValueStore::last_undurable_read(const Tid& tid) {
    Lsn last;
    if (commit::mutant(commit::Mutant::store_vote_does_not_wait)) return last;
    parts_->locks.for_each_held(tid, 0, [&](const LockView& lock) {
        if (lock.mode == LockMode::exclusive) last = std::max(last, rows_->last_undurable_in(lock));
    });
    return last;
}

void KeyValueStore::apply_commit(services::PendingWrites& writes, Lsn undurable) {
    if (undurable.value != 0)
        rows_->apply_early(undurable, writes.records_to_move());
    else
        rows_->apply(writes.records());
}

bool KeyValueStore::can_replay_record(const Fields& record) const {
    return services::is_row_record(record);
}

void KeyValueStore::apply(const Fields& record) {
    rows_->apply({&record, 1});
}

LoggedState::CheckpointSnapshot KeyValueStore::snapshot_for_checkpoint() {
    return rows_->freeze_for_checkpoint();
}

void KeyValueStore::save(const Emit& emit) const {
    rows_->freeze_for_checkpoint()(emit);
}

}  // namespace cinnabar

#include "services/memory/memory_core.hpp"

#include <chrono>
#include <thread>
#include <utility>

#include "base/check.hpp"
#include "locks/handler_turns.hpp"
#include "node/participants/pool_ownership.hpp"
#include "services/log_space.hpp"
#include "services/state/state_format.hpp"

namespace cinnabar::services {

namespace {

// Both kinds of record are a list of changes.
constexpr uint16_t kRedoRecord = 0x4D01, kUndoRecord = 0x4D02;
// In place, this has the index and the count of finished edits of each region that an edit changed.
constexpr uint16_t kEditsRecord = 0x4D03;
// Lazy commits are flushed beyond this size, and a larger one is made an ordinary commit.
constexpr size_t kLazyBytesMax = 256 << 10;
// Up to this size, the new values are logged together with the commit record.
constexpr size_t kDeferredEditBytesMax = 2048;
constexpr size_t kUsualListBytes = 1000;  // A small transaction then needs no reallocation.

std::string_view chars_of(std::span<char> bytes) {
    return {bytes.data(), bytes.size()};
}

}  // namespace

void MemoryTransaction::begin_undo_list() {
    if (undo.empty() || !undo.back().empty()) undo.emplace_back().reserve(kUsualListBytes);
}

std::string_view MemoryTransaction::take_deferred() {
    CNB_CHECK(deferred_bytes <= redo.size(), {"bytes", deferred_bytes});
    return std::string_view(redo).substr(redo.size() - std::exchange(deferred_bytes, 0));
}

void MemoryTransaction::clear() {
    clear_for_reuse(redo);
    deferred_bytes = 0;
    has_attached = false;
    if (undo.size() == 1)
        clear_for_reuse(undo.front());
    else
        clear_for_reuse(undo);
    if (!without_undo.ranges().empty()) without_undo = {};
    last_record.reset();
    heaps.clear();
    has_read_locks = false;
    is_being_edited.store(false, std::memory_order_relaxed);
}

void OpenMemoryTransaction::clear() {
    if (state.use_count() == 1) return state->clear();
    state = std::make_shared<MemoryTransaction>();
}

Memory::Memory(RecoverableMemory& owner, MemoryOptions options)
    : owner_(owner),
      options_(std::move(options)),
      locks_([this](const Tid& tid) { return owner_.enter(tid); }),
      is_heap_in_use_(options_.regions.size()) {}

Memory::~Memory() {
    if (is_recovered_ && regions_ && !has_failed_) regions_->mark_closed();
}

std::span<std::byte> Memory::region(size_t index) const {
    if (!regions_ || index >= regions_->count()) return {};
    return std::as_writable_bytes(regions_->view(index));
}

void Memory::require_intact() const {
    if (has_failed_)
        throw_error(Errc::failed, "a region of '" + owner_.name() +
                                      "' could not be synced or restored: open the node again");
}

// After a failed sync the kernel may have dropped the pages, and report success for the next one.
template <class Sync>
void Memory::sync_or_fail(const Sync& sync) {
    try {
        sync();
    } catch (...) {
        has_failed_ = true;
        throw;
    }
}

// The result is valid until the transaction ends.
MemoryTransaction* Memory::find(const Tid& tid) {
    auto& shard = open_.of(tid);
    std::lock_guard guard(shard.mutex);
    const OpenMemoryTransaction* const known = shard.states.find(tid);
    return known == nullptr ? nullptr : known->state.get();
}

// --- Edits --------------------------------------------------------------------------------------

void Memory::prepare_edit() {
    require_intact();
    if (!has_truncated_) prepare_first_edit();
    // A truncation needs almost no room, but another participant's checkpoint may need much.
    if (must_await_space_)
        (void)owner_.await_space();
    else if (owner_.shares_log())
        (void)owner_.await_space(kUsualListBytes);
    // What is left of a pinned log is needed for the checkpoints that will free it.
    if (owner_.is_log_pinned())
        value_of(append_with_space([this] { return owner_.await_space(); },
                                   [] { return Result<void>(); }));
}

MemoryEdit Memory::edit(const Tid& tid, Restore restore, bool is_lazy) {
    // A transaction has one edit at a time, so its handlers take turns on the whole memory.
    if (auto* const handler = HandlerTurns::Handler::current(tid))
        value_of(handler->take_turn(this, kAllKeys));
    prepare_edit();
    Work work = value_of(owner_.enter(tid));
    auto& shard = open_.of(tid);
    std::lock_guard guard(shard.mutex);
    const std::shared_ptr<MemoryTransaction>& transaction = shard.states[tid].state;
    if (transaction->is_being_edited)
        throw_error(Errc::working,
                    "transaction " + text_of(tid) + " has an edit: finish that first");
    transaction->is_being_edited.store(true, std::memory_order_relaxed);
    if (checker_) checker_->begin_edit(tid);
    transaction->begin_undo_list();
    return {*this, tid,
            std::make_unique<EditState>(transaction, std::move(work), restore, is_lazy)};
}

void Memory::lock(const Tid& tid, EditState& edit, uint64_t address, size_t bytes, LockMode mode) {
    if (!options_.lock_ranges) return;
    if (edit.work && edit.work->is_surely_active() &&
        locks_.try_acquire(*edit.work, address, address + bytes, mode))
        return;
    edit.work.reset();
    edit.work.emplace(value_of(locks_.acquire(tid, address, address + bytes, mode)));
}

template <class Append>
void Memory::retry_while_full(const Append& append) {
    value_of(services::retry_while_full([this] { return owner_.await_space(); }, append));
}

Lsn Memory::append(const Tid& tid, EditState& edit, std::string_view list, uint16_t kind) {
    Lsn appended;
    retry_while_full([&]() -> Result<void> {
        if (!edit.work) edit.work.emplace(value_of(owner_.enter(tid)));
        const Result<Lsn> lsn = edit.work->append(as_bytes(list), kind);
        if (!lsn) edit.work.reset();
        return lsn.map([&](Lsn at) { appended = at; });
    });
    return appended;
}

void Memory::declare(const Tid& tid, EditState& edit, const void* pointer, size_t bytes) {
    const uint64_t address = regions_->address_of(pointer, bytes);
    if (bytes == 0) return;
    lock(tid, edit, address, bytes, LockMode::exclusive);
    if (edit.work) edit.work->note_write();
    if (checker_) checker_->declare(tid, address, address + bytes);
    MemoryTransaction& transaction = *edit.transaction;
    if (edit.restore == Restore::from_file && !options_.in_place) {
        transaction.without_undo.add(address, address + bytes);
    } else {
        ByteBuffer& undo = transaction.undo.back();
        const size_t known = undo.size();
        edit.declared.for_each_gap(address, address + bytes, [&](uint64_t begin, uint64_t end) {
            put_change(undo, begin, chars_of(regions_->in_view(begin, end - begin)));
        });
        if (options_.in_place && undo.size() > known) {
            const Lsn lsn = append(tid, edit, std::string_view(undo).substr(known), kUndoRecord);
            value_of(edit.work->force());  // Rule 3.
            transaction.last_record = lsn;
            regions_->announce(address >> kRegionShift, {lsn.value});
        }
    }
    edit.declared.add(address, address + bytes);
}

void Memory::lock_for_reading(const Tid& tid, EditState& edit, const void* pointer, size_t bytes) {
    lock(tid, edit, regions_->address_of(pointer, bytes), bytes, LockMode::shared);
    edit.transaction->has_read_locks = true;
}

void Memory::claim_heap(EditState& edit, const void* region) {
    if (options_.lock_ranges) return;
    std::atomic<bool>& is_in_use = is_heap_in_use_[regions_->address_of(region, 1) >> kRegionShift];
    for (const MemoryTransaction::HeapClaim& claim : edit.transaction->heaps)
        if (claim.get() == &is_in_use) return;
    if (is_in_use.exchange(true))
        throw_error(Errc::invalid_argument,
                    "another transaction is using the heap: run them one at a time, or turn "
                    "lock_ranges on");
    edit.transaction->heaps.push_back({&is_in_use, [](std::atomic<bool>* flag) { *flag = false; }});
}

void Memory::finish_in_place(const Tid& tid, EditState& edit) {
    std::string counts;
    sync_or_fail([&] {  // Rule 4.
        uint64_t index = UINT64_MAX;
        for (const auto& [begin, end] : edit.declared.ranges()) {
            if (index != begin >> kRegionShift) {
                index = begin >> kRegionShift;
                put_number(counts, index);
                put_number(counts, regions_->count_edit(index));
            }
            regions_->flush(begin, end - begin);
        }
        regions_->drain();
    });
    if (is_held_) std::lock_guard await_backup(truncation_mutex_);  // Rule 6.
    if (!counts.empty()) append(tid, edit, counts, kEditsRecord);
}

// Nothing is deferred while the log is nearly full, because a vote cannot wait for room.
void Memory::log_redo(const Tid& tid, EditState& edit, size_t new_bytes) {
    MemoryTransaction& transaction = *edit.transaction;
    transaction.deferred_bytes += new_bytes;
    if (transaction.deferred_bytes <= kDeferredEditBytesMax && !owner_.is_log_nearly_full() &&
        edit.work && edit.work->is_surely_active())
        return;
    transaction.last_record = append(tid, edit, transaction.take_deferred(), kRedoRecord);
}

void Memory::finish(const Tid& tid, EditState& edit) {
    if (checker_) checker_->check(tid);
    if (options_.in_place) {
        finish_in_place(tid, edit);
    } else {
        ByteBuffer& redo = edit.transaction->redo;
        const size_t earlier_bytes = redo.size();
        redo.reserve(kUsualListBytes);
        for (const auto& [begin, end] : edit.declared.ranges())
            put_change(redo, begin, chars_of(regions_->in_view(begin, end - begin)));
        const size_t new_bytes = redo.size() - earlier_bytes;
        if (new_bytes > kLazyBytesMax) edit.is_lazy = false;
        if (!edit.is_lazy && has_lazy_commits_) flush();  // Rule 2.
        if (!edit.is_lazy && !edit.is_one_phase && new_bytes != 0) log_redo(tid, edit, new_bytes);
    }
    if (checker_) checker_->seal(tid);
    edit.transaction->is_being_edited.store(false, std::memory_order_release);
}

// An edit that waits holds no Work, so a commit can come meanwhile. is_being_edited aborts it.
void Memory::abandon(const Tid& tid, EditState& edit) {
    if (edit.is_one_phase) return;
    if (edit.work) return edit.work->doom();
    if (auto work = owner_.enter(tid)) work->doom();
}

// --- The commit ---------------------------------------------------------------------------------

// A restart would lose read locks, so a transaction that has some does not vote early. The mutex
// keeps an edit from beginning meanwhile.
Vote Memory::vote(const Question& question) {
    auto& shard = open_.of(question.tid());
    std::lock_guard guard(shard.mutex);
    const OpenMemoryTransaction* const known = shard.states.find(question.tid());
    if (known == nullptr || known->state->is_being_edited || has_failed_) return Vote::abort;
    MemoryTransaction& transaction = *known->state;
    const auto refuse = [&](const Result<void>& failed) {
        question.explain_abort(as_abort_if_full(failed.error()));
        return Vote::abort;
    };
    if (checker_)
        if (const auto clean = caught([&] { checker_->check(question.tid()); }); !clean)
            return refuse(clean);
    if (question.is_early() && transaction.has_read_locks) return Vote::none;
    if (const Bytes deferred = as_bytes(transaction.take_deferred()); !deferred.empty()) {
        transaction.has_attached = true;
        if (const auto done = question.attach({&deferred, 1}, kRedoRecord); !done)
            return refuse(done);
    }
    return transaction.last_record || transaction.has_attached ? Vote::recoverable
                                                               : Vote::volatile_state;
}

// A truncation sees a commit either in the epoch or among the open transactions.
void Memory::end(const Tid& tid, Ending how) {
    const MemoryTransaction* const own = find(tid);
    if (how != Ending::committed) {
        if (checker_) checker_->reopen(tid);
        if (own != nullptr) undo(*own);
    }
    if (checker_) checker_->close(tid);
    if (own != nullptr) {
        const bool is_logged_if_committed = how != Ending::committed || own->deferred_bytes == 0;
        CNB_CHECK(is_logged_if_committed, {"transaction", tid.sequence});
        const bool needs_lsn = own->has_attached && how == Ending::committed;
        const std::optional<Lsn> last_record =
            needs_lsn ? owner_.last_record(tid).value() : own->last_record;
        std::lock_guard guard(mutex_);
        if (how == Ending::committed)
            add_commit(own->redo, last_record);
        else if (options_.in_place)
            progress_.add(last_record.value_or(Lsn()), 0);
        auto& shard = open_.of(tid);
        std::lock_guard shard_guard(shard.mutex);
        shard.states.erase(tid);
    }
    if (options_.lock_ranges) locks_.release(tid);
}

// The caller holds the mutex.
void Memory::add_commit(std::string_view redo, std::optional<Lsn> last_record) {
    CNB_CHECK(!options_.in_place || redo.empty(), {"bytes", redo.size()});
    (last_record ? epoch_ : lazy_) += redo;
    if (last_record) progress_.add(*last_record, redo.size());
    // The epoch is larger than the cache, and the next commit would wait for these lines.
    const size_t next_end = std::min(epoch_.size() + kUsualListBytes, epoch_.capacity());
    for (size_t at = epoch_.size(); at < next_end; at += 64)
        __builtin_prefetch(epoch_.data() + at, 1);
    if (!lazy_.empty() && !has_lazy_commits_) has_lazy_commits_ = true;
    if (epoch_.size() >= epoch_bytes_max_ && !must_await_space_) must_await_space_ = true;
}

// If a page cannot be restored, the memory refuses further work, and the next open recovers it.
void Memory::undo(const MemoryTransaction& transaction) {
    const Result<void> undone = caught([&] {
        restore_from_copies(transaction);
        if (!transaction.without_undo.ranges().empty())
            restore_from_files(transaction.without_undo);
    });
    if (!undone) has_failed_ = true;
}

void Memory::restore_from_copies(const MemoryTransaction& transaction) {
    for (size_t edit = transaction.undo.size(); edit-- > 0;)
        for_each_change(transaction.undo[edit], [&](uint64_t address, std::string_view old) {
            regions_->require_writable_in_view(address, old.size());
            old.copy(regions_->in_view(address, old.size()).data(), old.size());
        });
}

// The committed value of a byte is its last one in the file, the epoch and the lazy commits.
void Memory::restore_from_files(const RangeSet& ranges) {
    const std::scoped_lock guard(files_mutex_, mutex_);
    for (const auto& [begin, end] : ranges.ranges()) {
        regions_->require_readable_in_file(begin, end - begin);
        regions_->require_writable_in_view(begin, end - begin);
        std::ranges::copy(regions_->in_file(begin, end - begin),
                          regions_->in_view(begin, end - begin).data());
    }
    const auto restore = [&](uint64_t address, std::string_view bytes) {
        auto range = ranges.ranges().upper_bound(address);
        if (range != ranges.ranges().begin()) --range;
        for (; range != ranges.ranges().end() && range->first < address + bytes.size(); ++range) {
            const uint64_t begin = std::max(address, range->first);
            const uint64_t end = std::min(address + bytes.size(), range->second);
            if (begin < end)
                bytes.copy(regions_->in_view(begin, end - begin).data(), end - begin,
                           begin - address);
        }
    };
    for_each_change(epoch_, restore);
    for_each_change(lazy_, restore);
}

// --- Transactions without other participants ----------------------------------------------------

void Memory::commit_alone(Node& node, const RecoverableMemory::Body& body, Restore restore,
                          bool is_lazy) {
    if (is_lazy)
        if (std::unique_lock guard(mutex_); lazy_.size() > kLazyBytesMax) guard.unlock(), flush();
    if (!options_.lock_ranges && !options_.in_place && !checker_) {
        // The heap tells transactions apart by their Tids. No node has the id 0.
        const Tid tid{{NodeId{0}, node.life().incarnation}, ++one_phase_transactions_};
        return commit_in_one_phase(tid, body, restore, is_lazy);
    }
    Transaction transaction = node.begin();
    {
        MemoryEdit changes = edit(transaction.tid(), restore, is_lazy);
        value_of(body(changes));
        if (changes.state_) value_of(changes.finish());
    }
    value_of(transaction.commit());
}

void Memory::commit_in_one_phase(const Tid& tid, const RecoverableMemory::Body& body,
                                 Restore restore, bool is_lazy) {
    prepare_edit();
    std::shared_ptr<MemoryTransaction> own = begin_one_phase();
    Lsn commit;
    try {
        MemoryEdit changes(*this, tid,
                           std::make_unique<EditState>(own, std::nullopt, restore, is_lazy));
        value_of(body(changes));
        if (changes.state_) value_of(changes.finish());
        if (own->is_being_edited)
            throw_error(Errc::aborted, "the transaction has aborted: its edit was abandoned");
        if (own->redo.size() <= (is_lazy ? kLazyBytesMax : 0)) {
            std::lock_guard guard(mutex_);
            add_commit(own->redo, {});
            return keep_as_spare(own);
        }
        retry_while_full([&] {
            std::lock_guard guard(mutex_);
            return log_commit(own->redo).map([&](Lsn lsn) {
                commit = lsn;
                keep_as_spare(own);
            });
        });
    } catch (...) {
        undo(*own);
        throw;
    }
    if (const Result<void> forced = owner_.force(commit); !forced)
        throw_error(Errc::undecided,
                    "the transaction may or may not have committed: " + forced.error().message);
}

std::shared_ptr<MemoryTransaction> Memory::begin_one_phase() {
    std::unique_lock guard(mutex_);
    std::shared_ptr<MemoryTransaction> own = std::move(spare_);
    guard.unlock();
    if (!own) own = std::make_shared<MemoryTransaction>();
    own->begin_undo_list();
    own->is_being_edited.store(true, std::memory_order_relaxed);
    return own;
}

// The caller holds the mutex.
void Memory::keep_as_spare(std::shared_ptr<MemoryTransaction>& ended) {
    ended->clear();
    spare_.swap(ended);
}

// The caller holds the mutex. Nothing may fail after the append.
Result<Lsn> Memory::log_commit(std::string_view redo) {
    epoch_.reserve(epoch_.size() + redo.size());
    return owner_.append_committed(as_bytes(redo), kRedoRecord).map([&](Lsn lsn) {
        add_commit(redo, Lsn());  // These are in the order of the log, so their bytes suffice.
        return last_one_phase_commit_.emplace(lsn);
    });
}

void Memory::flush() {
    std::lock_guard one_at_a_time(flush_mutex_);
    require_intact();
    if (!has_lazy_commits_) return;
    if (must_await_space_) (void)owner_.await_space();
    Lsn commit;
    retry_while_full([&] {
        std::lock_guard guard(mutex_);
        return log_commit(merge_changes(lazy_)).map([&](Lsn lsn) {
            commit = lsn;
            lazy_.clear();
        });
    });
    value_of(owner_.force(commit));
    std::lock_guard guard(mutex_);
    has_lazy_commits_ = !lazy_.empty();
}

// --- Truncation and recovery --------------------------------------------------------------------

// The first truncation lists new files, and releases the records of earlier runs, which may have
// used the other mode. The second marks the files as taken. It also puts them two generations ahead
// of any earlier copy of the pool, which is then refused.
void Memory::prepare_first_edit() {
    std::lock_guard guard(truncation_mutex_);
    if (has_truncated_) return;
    truncate_locked();
    truncate_locked();
    has_truncated_ = true;
}

void Memory::truncate() {
    std::lock_guard guard(truncation_mutex_);
    truncate_locked();
}

// The node starts this when about half of the pool is free. Writers wait for it only if they would
// otherwise fill the log: when the epoch outgrows the last one by a quarter before it starts, or
// reaches half of that size while it runs.
void Memory::truncate_locked() {
    std::unique_lock storing(files_mutex_);
    std::unique_lock guard(mutex_);
    std::unique_lock all_open(open_);
    require_intact();  // A transaction whose undo has failed must keep its records.
    std::vector<Tid> open;
    open_.for_each([&](const Tid& tid, const OpenMemoryTransaction&) { open.push_back(tid); });
    CheckpointWriter checkpoint = value_of(owner_.begin_checkpoint(open));
    all_open.unlock();
    old_epoch_.swap(epoch_);
    epoch_.clear();
    const std::string_view committed = old_epoch_;
    const std::optional<Lsn> last_commit = last_one_phase_commit_;
    const Progress progress = progress_;
    epoch_bytes_max_ = committed.size() / 2;
    must_await_space_ = false;
    guard.unlock();

    const Result<void> done = caught([&] {
        std::string state;
        sync_or_fail([&] {
            if (last_commit) value_of(owner_.force(*last_commit));  // Rule 5.
            const std::vector<uint64_t> pages = regions_->store_in_files(committed, progress);
            storing.unlock();
            write_back_slowly(pages);
            state = regions_->sync(progress);  // Rule 1.
        });
        value_of(checkpoint.write(as_bytes(state)));
        value_of(checkpoint.finish());
        regions_->confirm();
    });
    guard.lock();
    epoch_bytes_max_ = committed.size() + committed.size() / 4;
    must_await_space_ = false;
    if (!done) throw Error(done.error());
}

// One sync of all pages would hold up the log's forces on the same disk. So while transactions
// commit, pages are written back a few at a time, with pauses that leave the disk to the log.
void Memory::write_back_slowly(std::span<const uint64_t> pages) {
    constexpr size_t kPagesAtOnce = 64;
    constexpr int kPauseFactor = 5;
    size_t seen_bytes = 0;
    for (std::span rest(pages); rest.size() > kPagesAtOnce && !owner_.is_space_awaited();
         rest = rest.subspan(kPagesAtOnce)) {
        const auto start = std::chrono::steady_clock::now();
        regions_->write_back(rest.first(kPagesAtOnce));
        std::this_thread::sleep_for(kPauseFactor * (std::chrono::steady_clock::now() - start));
        std::lock_guard guard(mutex_);
        if (std::exchange(seen_bytes, epoch_.size()) == epoch_.size()) return;
    }
}

HeldRegions::HeldRegions(RecoverableMemory& memory)
    : memory_(Memory::of(memory)), no_truncation_(memory_.truncation_mutex_) {
    memory_.require_intact();
    memory_.is_held_ = true;
}

std::vector<const os::OpenFile*> HeldRegions::files() const {
    const Regions& regions = memory_.regions_.value();
    std::vector<const os::OpenFile*> files;
    files.reserve(regions.count());
    for (size_t index = 0; index < regions.count(); ++index) files.push_back(&regions.file(index));
    return files;
}

void Memory::require_own(bool is_own) const {
    if (!is_own)
        throw_error(Errc::unsupported_version,
                    "the log's data of participant '" + owner_.name() +
                        "' is not that of a recoverable memory: choose another name");
}

// No file changes until all of them are known to match the log.
void Memory::recover_files(Replay& replay, std::optional<Written> first) {
    progress_ = regions_->at_checkpoint();
    std::string redo;
    std::vector<std::pair<Outcome, std::string>> undo_records;
    for (std::optional<Written> written = first; written; written = value_of(replay.next())) {
        std::string_view list = as_text(written->payload);
        if (written->kind == kEditsRecord) {
            while (written->outcome != Outcome::aborted && !list.empty()) {
                const uint64_t index = take_number(list);
                regions_->require_edits(index, take_number(list));
            }
            continue;
        }
        require_own(written->kind == kRedoRecord || written->kind == kUndoRecord);
        if (written->outcome == Outcome::undecided) recover_in_doubt(*written);
        if (written->kind == kUndoRecord) {
            undo_records.emplace_back(written->outcome, list);
            progress_.add(written->lsn, 0);
        } else if (written->outcome == Outcome::committed) {
            redo += list;
            progress_.add(written->lsn, list.size());
        }
    }
    // The commit record of a transaction that another node has decided may have been lazy.
    Progress possible = progress_;
    open_.for_each([&](const Tid&, const OpenMemoryTransaction& in_doubt) {
        possible.add(in_doubt.state->last_record.value(), in_doubt.state->redo.size());
    });
    regions_->require_not_after(possible);
    regions_->accept();

    regions_->announce_in_all(progress_);
    Regions::Pages pages;
    for_each_change(redo, [&](uint64_t address, std::string_view bytes) {
        regions_->store_in_file(address, bytes, pages);
    });
    recover_undo(undo_records);
}

// The private mappings are untouched until the end, so they show what is written to the files.
void Memory::recover(Replay& replay) {
    std::optional<std::string_view> state;
    if (replay.checkpoint()) state = as_text(*replay.checkpoint());
    require_own(state ? state->starts_with(kRegionMagic) || state->starts_with(kCheckpointMagic)
                      : !replay.checkpoint_bytes());
    const std::optional<Written> written = value_of(replay.next());
    require_own(state || !written);
    is_recovered_ = false;
    regions_.emplace(options_, state, node::pool_ownership_of(owner_));
    recover_files(replay, written);
    if (options_.check_stores) checker_.emplace(*regions_);
    // A transaction in doubt shows its new values, as it did before the restart.
    open_.for_each([&](const Tid& tid, const OpenMemoryTransaction& in_doubt) {
        MemoryTransaction* const transaction = in_doubt.state.get();
        for_each_change(transaction->redo, [&](uint64_t address, std::string_view bytes) {
            regions_->require_writable_in_view(address, bytes.size());
            bytes.copy(regions_->in_view(address, bytes.size()).data(), bytes.size());
        });
        if (checker_)
            for (const auto& [begin, end] : transaction->without_undo.ranges())
                checker_->open(tid, begin, end);
        if (options_.in_place) transaction->without_undo = {};
    });
    is_recovered_ = true;
}

void Memory::recover_in_doubt(const Written& written) {
    if ((written.kind == kUndoRecord) != options_.in_place)
        throw_error(Errc::invalid_argument, "transaction " + text_of(written.tid) +
                                                " is in doubt, so in_place cannot be changed yet");
    MemoryTransaction* const transaction = open_.of(written.tid).states[written.tid].state.get();
    transaction->last_record = written.lsn;
    const std::string_view list = as_text(written.payload);
    (options_.in_place ? transaction->undo.emplace_back() : transaction->redo) += list;
    for_each_change(list, [&](uint64_t address, std::string_view bytes) {
        transaction->without_undo.add(address, address + bytes.size());
        if (options_.lock_ranges)
            locks_.restore(written.tid, address, address + bytes.size(), LockMode::exclusive);
    });
}

// An abort may have been undone long ago, so a byte that a later transaction has kept is skipped.
// The first truncation makes the result durable, and until then the records remain.
void Memory::recover_undo(const std::vector<std::pair<Outcome, std::string>>& records) {
    RangeSet kept;
    Regions::Pages pages;
    for (size_t index = records.size(); index-- > 0;)
        for_each_change(records[index].second, [&](uint64_t address, std::string_view old) {
            if (records[index].first != Outcome::aborted)
                return kept.add(address, address + old.size());
            kept.for_each_gap(address, address + old.size(), [&](uint64_t begin, uint64_t end) {
                regions_->store_in_file(begin, old.substr(begin - address, end - begin), pages);
            });
        });
}

}  // namespace cinnabar::services

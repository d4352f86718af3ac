// The transactions of a RecoverableMemory. Errors are thrown.
//
// With redo logging, an edit or its vote logs the new values, and a commit adds them to the
// *epoch*. Truncation copies the epoch to the files, so they get only committed and durable values.
// Recovery copies the logged commits to the files, and can be repeated. In place, an edit logs the
// old values instead, and recovery undoes the transactions that did not commit. An abort need not
// be durable, because its records stay until a truncation. The ordering rules are:
//   1. The files are durable before the checkpoint that releases their records.
//   2. Lazy commits are logged before any later ordinary one.
//   3. In place, an old value is durable before the declaration returns.
//   4. In place, the new values are durable before the vote.
//   5. A one-phase commit joins the epoch before its force, so truncation forces the log first.
//   6. In place, an edit whose stores a backup may have missed is not logged as finished until the
//      backup has its point.
#pragma once

#include <array>
#include <atomic>
#include <exception>
#include <memory_resource>
#include <mutex>
#include <optional>
#include <string>
#include <vector>

#include "base/spinning_mutex.hpp"
#include "cinnabar/memory.hpp"
#include "services/locks/lock_manager.hpp"
#include "services/memory/memory_changes.hpp"
#include "services/memory/regions.hpp"
#include "services/memory/store_checker.hpp"
#include "services/transaction_states.hpp"

namespace cinnabar::services {

// An edit uses it only while it holds a Work, so never during the end.
struct MemoryTransaction {
    ByteBuffer redo;            // The new values of its finished edits.
    size_t deferred_bytes = 0;  // So many at the end of `redo` wait to be attached to the vote.
    bool has_attached = false;
    std::vector<ByteBuffer> undo;  // Lists of old values, to be restored from the last one on.
    RangeSet without_undo;
    std::optional<Lsn> last_record;
    // Without locks: the flags of the heaps that it uses, which are cleared when it ends.
    using HeapClaim = std::unique_ptr<std::atomic<bool>, void (*)(std::atomic<bool>*)>;
    std::vector<HeapClaim> heaps;
    bool has_read_locks = false;
    std::atomic<bool> is_being_edited = false;

    void begin_undo_list();
    std::string_view take_deferred();
    // Makes it a new transaction, but keeps the memory of small lists.
    void clear();
};

// An edit that waits for a lock or for space may outlive its transaction, so they share the state.
struct OpenMemoryTransaction {
    std::shared_ptr<MemoryTransaction> state = std::make_shared<MemoryTransaction>();

    void clear();
};

struct EditState {
    EditState(std::shared_ptr<MemoryTransaction> edited, std::optional<Work> entered, Restore how,
              bool lazy)
        : transaction(std::move(edited)),
          work(std::move(entered)),
          restore(how),
          is_lazy(lazy),
          is_one_phase(!work) {}

    std::shared_ptr<MemoryTransaction> transaction;
    std::optional<Work> work;  // Empty while it waits for a lock or for space.
    Restore restore;
    bool is_lazy;
    bool is_one_phase;  // The node does not know the transaction, so there is no Work.
    std::array<std::byte, 384> first_ranges;  // A small edit allocates none of its ranges.
    std::pmr::monotonic_buffer_resource range_memory{first_ranges.data(), first_ranges.size()};
    RangeSet declared{&range_memory};
    int exceptions_at_start = std::uncaught_exceptions();
};

class Memory {
  public:
    Memory(RecoverableMemory& owner, MemoryOptions options);
    ~Memory();

    std::span<std::byte> region(size_t index) const;
    MemoryEdit edit(const Tid& tid, Restore restore, bool is_lazy);
    void declare(const Tid& tid, EditState& edit, const void* pointer, size_t bytes);
    void lock_for_reading(const Tid& tid, EditState& edit, const void* pointer, size_t bytes);
    void claim_heap(EditState& edit, const void* region);
    void finish(const Tid& tid, EditState& edit);
    void abandon(const Tid& tid, EditState& edit);

    void commit_alone(Node& node, const RecoverableMemory::Body& body, Restore restore,
                      bool is_lazy);
    void flush();
    void truncate();

    void recover(Replay& replay);
    Vote vote(const Question& question);
    void end(const Tid& tid, Ending how);

  private:
    friend class HeldRegions;
    static Memory& of(RecoverableMemory& memory) { return *memory.memory_; }

    void require_intact() const;
    template <class Sync>
    void sync_or_fail(const Sync& sync);
    MemoryTransaction* find(const Tid& tid);
    void prepare_edit();
    void prepare_first_edit();
    void commit_in_one_phase(const Tid& tid, const RecoverableMemory::Body& body, Restore restore,
                             bool is_lazy);
    std::shared_ptr<MemoryTransaction> begin_one_phase();
    void keep_as_spare(std::shared_ptr<MemoryTransaction>& ended);
    template <class Append>
    void retry_while_full(const Append& append);
    Result<Lsn> log_commit(std::string_view redo);
    void add_commit(std::string_view redo, std::optional<Lsn> last_record);
    void write_back_slowly(std::span<const uint64_t> pages);
    void truncate_locked();
    void lock(const Tid& tid, EditState& edit, uint64_t address, size_t bytes, LockMode mode);
    void log_redo(const Tid& tid, EditState& edit, size_t new_bytes);
    void finish_in_place(const Tid& tid, EditState& edit);
    Lsn append(const Tid& tid, EditState& edit, std::string_view list, uint16_t kind);
    void undo(const MemoryTransaction& transaction);
    void restore_from_copies(const MemoryTransaction& transaction);
    void restore_from_files(const RangeSet& ranges);
    void recover_files(Replay& replay, std::optional<Written> first);
    void require_own(bool is_own) const;
    void recover_in_doubt(const Written& written);
    void recover_undo(const std::vector<std::pair<Outcome, std::string>>& records);

    RecoverableMemory& owner_;
    const MemoryOptions options_;
    LockManager locks_;
    std::vector<std::atomic<bool>> is_heap_in_use_;  // By region.
    std::optional<Regions> regions_;
    std::optional<StoreChecker> checker_;
    bool is_recovered_ = false;
    std::atomic<bool> has_truncated_ = false, has_failed_ = false;
    std::atomic<bool> has_lazy_commits_ = false, must_await_space_ = false;
    std::atomic<bool> is_held_ = false;  // By HeldRegions, which has truncation_mutex_.
    std::atomic<uint64_t> one_phase_transactions_ = 0;
    // The epoch that is being truncated. It keeps its capacity, which spares the next epoch but one
    // its page faults. truncation_mutex_ guards it.
    std::string old_epoch_;

    // They are taken in this order.
    std::mutex flush_mutex_, truncation_mutex_;
    std::mutex files_mutex_;  // It is held while commits are in neither the epoch nor the files.
    SpinningMutex mutex_;     // It guards the members after `open_`, which has mutexes of its own.
    TransactionStates<OpenMemoryTransaction> open_;
    std::string epoch_;  // The new values of the logged commits that are not in the files.
    std::string lazy_;   // Those of the lazy commits that are not logged.
    Progress progress_;  // It covers the files and the epoch.
    std::optional<Lsn> last_one_phase_commit_;
    std::shared_ptr<MemoryTransaction> spare_;  // The next one-phase commit reuses its buffers.
    size_t epoch_bytes_max_ = 0;  // From this size on, writers call Service::await_space.
};

// While it exists, the files of a memory that is in an open node may be copied in any order. Any
// durable state of the log from after the copy, and before this object ends, recovers the copies.
// With redo logging the files do not change. In place, they change only where the log has the old
// values of an unfinished edit.
class HeldRegions {
  public:
    explicit HeldRegions(RecoverableMemory& memory);
    HeldRegions(const HeldRegions&) = delete;
    HeldRegions& operator=(const HeldRegions&) = delete;
    ~HeldRegions() { memory_.is_held_ = false; }

    std::vector<const os::OpenFile*> files() const;

  private:
    Memory& memory_;
    const std::lock_guard<std::mutex> no_truncation_;
};

}  // namespace cinnabar::services

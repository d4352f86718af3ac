// Transactions over memory that is mapped from files, after LRVM and Rio Vista. A transaction
// declares a range and then stores to it. guides/MEMORY.md has an example.
//
// Threads. Any thread may use a RecoverableMemory, and one at a time a MemoryEdit.
// Ownership. An edit ends before its node. A region is valid from Node::open until the
// RecoverableMemory is destroyed, and may have another address in each run.
// Durability. Declared stores are durable when the commit returns, except after commit_lazily().
//
// Any call may fail with `failed` after a region's file could not be synced. The log then still has
// every commit: open the node again.
#pragma once

#include <cstddef>
#include <cstdint>
#include <filesystem>
#include <functional>
#include <memory>
#include <span>
#include <string>
#include <vector>

#include "cinnabar/medium.hpp"
#include "cinnabar/node.hpp"

namespace cinnabar {

namespace services {
class Memory;
struct EditState;
}  // namespace services

// A file is created, full of zeros, when its pool first opens it. It has a header of 64 KiB,
// and a short trailer. A later open with a larger size adds zeros at the region's end, durably. A
// smaller size is refused. After a crash or an `io` error during the growth, each region has its
// old or its new size, so state the new sizes again. A new file gets the owner and mode of the
// pool, and each open takes from a file the rights that the pool does not give to other users.
struct RegionOptions {
    std::filesystem::path path;
    uint64_t bytes = 0;  // From 1 byte to 64 TiB.
};

struct MemoryOptions {
    // A later run may add regions at the end, but not remove or reorder any.
    std::vector<RegionOptions> regions = {};
    // Stores go straight to the files, and only their old values are logged. Each declaration
    // forces the log, so this suits persistent memory, where a transaction makes no system call.
    bool in_place = false;
    // Treats the regions as persistent memory. Nothing survives a power failure.
    Emulate emulate = Emulate::no;
    // Declarations take locks. Without them, the program must keep transactions from using a byte
    // that another one has declared, until that one has ended.
    bool lock_ranges = true;
    // For debugging: a store that was not declared beforehand is undone, and every transaction that
    // can have made it fails with invalid_argument, in declare(), finish() or its commit. This
    // keeps a copy of the regions, and compares all of it at each edit and commit.
    bool check_stores = false;
};

// How an abort gets the old values back.
enum class Restore : uint8_t {
    from_copy,  // A declaration copies them.
    from_file,  // LRVM's no_restore: there is no copy, and an abort is slow. in_place ignores it.
};

// The time during which a transaction may use the memory. It is not undone between the calls of an
// edit, so a deadline cannot take the memory away from a thread that is storing. After any error
// the transaction is doomed, and may be undone already: stop using the memory at once.
class [[nodiscard]] MemoryEdit {
  public:
    MemoryEdit(MemoryEdit&&) noexcept;
    MemoryEdit& operator=(MemoryEdit&&) = delete;
    // It calls finish(), or abandon() during an exception. Only an explicit call shows the error.
    ~MemoryEdit();

    // Locks the range exclusively, and allows stores to it until finish(). Overlapping and adjacent
    // ranges are merged. Errors: invalid_argument (the range is not within one region); ended (the
    // edit is over); as LockTable::acquire; for in_place as Work::append and Work::force.
    Result<void> declare(const void* address, size_t bytes);
    template <class T>
    Result<void> declare(const T& object) {
        return declare(&object, sizeof object);
    }
    // Takes a shared lock. Reading without one may see uncommitted stores. Errors: as declare().
    Result<void> lock_for_reading(const void* address, size_t bytes);
    // Logs the new values, or keeps them for the commit if they are few and the log has plenty of
    // space. The transaction can then commit, or begin another edit.
    // Errors: ended; invalid_argument (check_stores has found a store, and the message has its
    // address); as Work::append and RecoverableMemory::flush.
    Result<void> finish();
    // Ends the edit, and dooms the transaction. After finish() it does nothing.
    void abandon();

  private:
    friend class RecoverableHeap;
    friend class services::Memory;
    MemoryEdit(services::Memory& memory, const Tid& tid,
               std::unique_ptr<services::EditState> state);
    template <class Call>
    Result<void> run(const Call& call);

    services::Memory* memory_;
    Tid tid_;
    std::unique_ptr<services::EditState> state_;
};

class RecoverableMemory final : public Service {
  public:
    using Body = std::function<Result<void>(MemoryEdit&)>;

    // Node::open maps the regions, enlarges them to their stated sizes, and recovers them. It fails
    // with not_found (a file is missing), truncated (it is too short), wrong_layout (it is no
    // region, is another pool's, or is from another backup than the pool), locked, permission,
    // disk_full, io, cannot_map, corrupt, invalid_argument (a size is out of range, or smaller than
    // the region; a file is named twice; a region was left out; in_place was changed while a
    // transaction is in doubt), or unsupported_version (the log's records of this name are of
    // another kind of participant). If one region is refused, or the disk has no room for it, no
    // region of this memory grows.
    RecoverableMemory(std::string name, MemoryOptions options);
    ~RecoverableMemory() override;

    // It is aligned to a page. It is empty if there is no such region, or before Node::open.
    std::span<std::byte> region(size_t index = 0) const;

    // A call's handler first waits until the transaction's other handlers that have edited this
    // memory have returned. Errors: as Service::enter; working (the transaction has an edit
    // already); aborted (its handlers cannot run in turn); as truncate(), which the first edit of
    // each run calls; full (for about 4 s, a stuck or very large transaction has kept checkpoints
    // from freeing the log).
    Result<MemoryEdit> edit(const Tid& tid, Restore restore = Restore::from_copy);

    // Runs `body` in a transaction without other participants, and commits it durably. An error or
    // exception of `body` aborts it. If lock_ranges, in_place and check_stores are all off, this
    // bypasses the commit protocol: it is much faster on persistent memory, and has no deadline.
    // A lock of the program's own must be held around the whole call, not only within `body`.
    // Errors: those of `body`, edit(), finish() and Transaction::commit.
    Result<void> commit_alone(Node& node, const Body& body, Restore restore = Restore::from_copy);
    // The same, but without forcing the log. The commit is durable after flush(), or the next
    // MemoryEdit::finish() of a transaction that is not lazy, or the node's close. A crash before
    // that loses whole transactions, the newest first. With in_place, or for over 256 KiB, it is
    // not lazy.
    Result<void> commit_lazily(Node& node, const Body& body, Restore restore = Restore::from_copy);
    // Makes the lazy commits durable, as one record. Errors: as Work::append and Work::force.
    Result<void> flush();

    // Writes the durable commits to the files, and releases the log. Transactions go on meanwhile.
    // The node calls it when the log is low on space. While transactions commit, it pauses between
    // its writes. Errors: as CheckpointWriter::finish.
    Result<void> truncate();

  private:
    friend class services::Memory;

    Result<void> recover(Replay& replay) override;
    std::optional<Vote> vote(const Question& question) override;
    void end(const Tid& tid, Ending how) override;
    Result<void> checkpoint_for_space() override { return truncate(); }
    Result<void> flush_before_node_closes() noexcept override { return flush(); }

    std::unique_ptr<services::Memory> memory_;
};

// A pointer that stays valid when its region moves, because it stores its distance to the target.
// Both must be in the same region. Zero bytes are a null pointer. Declare it before assigning.
template <class T>
class OffsetPointer {
  public:
    OffsetPointer() = default;
    OffsetPointer(const OffsetPointer& other) { *this = other.get(); }
    OffsetPointer& operator=(const OffsetPointer& other) {
        if (this != &other) *this = other.get();
        return *this;
    }
    // The lowest bit tells a pointer to itself from a null pointer.
    OffsetPointer& operator=(T* target) {
        distance_ = target == nullptr ? 0 : (reinterpret_cast<uintptr_t>(target) - self()) << 1 | 1;
        return *this;
    }

    T* get() const {
        const auto offset = static_cast<uintptr_t>(static_cast<intptr_t>(distance_) >> 1);
        return distance_ == 0 ? nullptr : reinterpret_cast<T*>(self() + offset);
    }
    T* operator->() const { return get(); }
    explicit operator bool() const { return distance_ != 0; }

  private:
    uintptr_t self() const { return reinterpret_cast<uintptr_t>(this); }

    uintptr_t distance_ = 0;
};

// An allocator that takes a whole region, which starts as zeros. It has no state outside of the
// region. A transaction that allocates or frees locks the heap until it ends. Without
// MemoryOptions::lock_ranges it cannot, so the program must run such transactions one at a time.
//
// The heap takes 2 KiB of the region, and uses the new bytes of one that has grown. A block takes
// its size, rounded up to 16 bytes, and 16 or 32 more. Free blocks are split and joined, but no
// block moves. A call takes amortised logarithmic time. The first change of a heap that release
// 0.2.0 wrote converts it, and that release then refuses it.
//
// Errors: as MemoryEdit::declare, and they also doom the transaction; invalid_argument (the region
// is no heap, is under 4 KiB, or is in use by another transaction without locks); corrupt (a store
// has overwritten the heap's own data).
class RecoverableHeap {
  public:
    explicit RecoverableHeap(std::span<std::byte> region) : region_(region) {}

    // The object from which the program finds all others. The first call allocates it. Later ones
    // neither lock nor declare it. Errors: invalid_argument (it was made with another size).
    Result<void*> root(MemoryEdit& edit, size_t bytes) const;
    // The block is zeroed, declared, and aligned to 16 bytes.
    // Errors: no_memory (no contiguous free space is large enough).
    Result<void*> allocate(MemoryEdit& edit, size_t bytes) const;
    // The block keeps its content, and is not reused, until the transaction has committed. A null
    // pointer is ignored. Errors: invalid_argument (it is no allocated block, or is the root).
    Result<void> free(MemoryEdit& edit, const void* block) const;

  private:
    std::span<std::byte> region_;
};

}  // namespace cinnabar

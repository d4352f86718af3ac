// A log store for Raft libraries: the entries, terms and votes of any number of groups in one pool.
// One force serves all groups. It implements no consensus, and snapshots stay in files.
//
// Ownership. A RaftLog owns its pool, which holds nothing else. The bytes of a change are copied
// before the call returns, and a read returns copies. The index is in memory, and the payloads are
// not.
//
// Threads. Any thread may call any method, but close(), moving and destruction need that no other
// call is running. Writes are applied one at a time, and share their forces. A read sees a batch
// whole or not at all, as soon as it is in the log, which can be before it is durable.
//
// Space. Writes free the space of compacted and replaced entries, and relocate the records of idle
// groups for that. The live records may take about half of the pool. Beyond that the pool grows, if
// its max_pool_bytes allows, or entries are refused with `full`. Compactions, truncations, resets,
// removals and votes still succeed then.
//
// Errors that any call may return: forked; failed (it was closed, or an earlier force failed: open
// it again to learn what survived).
#pragma once

#include <cstdint>
#include <filesystem>
#include <functional>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "cinnabar/log.hpp"

namespace cinnabar {

namespace raft {
class Store;
}  // namespace raft

inline constexpr uint64_t kRaftEntryBytesMax = uint64_t{64} << 20;
inline constexpr uint64_t kRaftValueBytesMax = uint64_t{64} << 10;
inline constexpr uint64_t kRaftKeyBytesMax = 255;
inline constexpr uint64_t kRaftMemberBytesMax = 255;
inline constexpr uint64_t kRaftIndexMax = (uint64_t{1} << 63) - 1;
inline constexpr uint32_t kRaftSegmentsMin = 16;

// One change of one group. Make it with one of the functions. It only refers to its key and data.
// A group exists from its first change on, and starts with the index 1.
struct RaftChange {
    enum class Kind : uint8_t { append, truncate_from, compact_to, reset, remove_group, put };

    // Stores an entry, and discards those at its index and after it. The index is from first_index
    // to last_index + 1.
    static RaftChange append(uint64_t group, uint64_t index, uint64_t term, std::string_view data,
                             uint8_t type = 0) {
        return {Kind::append, type, group, index, term, {}, data};
    }
    // Discards the entries from `index` on, if there are any. The index is at least first_index.
    static RaftChange truncate_from(uint64_t group, uint64_t index) {
        return {Kind::truncate_from, 0, group, index};
    }
    // Discards the entries up to and with `index`, if there are any. It is at most last_index.
    static RaftChange compact_to(uint64_t group, uint64_t index) {
        return {Kind::compact_to, 0, group, index};
    }
    // Discards all entries, for a snapshot whose last entry has this index and term. The next entry
    // has the index after it. The values stay.
    static RaftChange reset(uint64_t group, uint64_t index, uint64_t term) {
        return {Kind::reset, 0, group, index, term};
    }
    // Discards the entries and the values.
    static RaftChange remove_group(uint64_t group) { return {Kind::remove_group, 0, group}; }
    // Sets a small value, such as the current term or the vote.
    static RaftChange put(uint64_t group, std::string_view key, std::string_view value) {
        return {Kind::put, 0, group, 0, 0, key, value};
    }

    Kind kind = Kind::append;
    uint8_t type = 0;  // It is the Raft library's own.
    uint64_t group = 0;
    uint64_t index = 0;
    uint64_t term = 0;
    std::string_view key = {};
    std::string_view data = {};
};

struct RaftEntry {
    uint64_t index = 0;
    uint64_t term = 0;
    uint8_t type = 0;
    std::string data;

    friend bool operator==(const RaftEntry&, const RaftEntry&) = default;
};

// A group without entries has a last_index of first_index - 1.
struct RaftGroup {
    uint64_t group = 0;
    uint64_t first_index = 1;
    uint64_t last_index = 0;
    uint64_t last_term = 0;
    uint64_t live_bytes = 0;  // Its entries and values count so much against the pool.

    friend bool operator==(const RaftGroup&, const RaftGroup&) = default;
};

struct RaftOptions {
    // The name of this member in its cluster. The first open stores it, and an open with another
    // name is refused. It is not compared if it is empty.
    std::string member = {};
    // Opens a pool that is refused with `copied`. That is safe only if the original has not been
    // written since the copy was made, as after `cinnabar copy` of a stopped member. The acceptance
    // is durable.
    bool accept_copy = false;
    // Fails with not_found instead of starting an empty Raft log. Set it for every start but the
    // member's first, so that a wrong path or a missing mount does not make it forget its vote.
    bool must_exist = false;
    // These two are for an open by path. The pool needs kRaftSegmentsMin segments.
    CreateOptions create = {.max_pool_bytes = uint64_t{64} << 30};
    OpenOptions open = {};
};

class RaftLog {
  public:
    // Opens the pool, which is created if it is missing, and rebuilds the index. Everything that it
    // shows is durable. A read-only one shows the state at the time of the open; beside a writer,
    // the open or a read fails with below_low_water if that has released the records meanwhile.
    // Errors: those of Log::create and Log::open; wrong_member; copied (it was made by a copy, a
    // restore or a salvage, or from one file of a mirrored pool, so it may have forgotten a vote or
    // entries); gap (a salvage has lost records); corrupt (the message names the group and the
    // index); invalid_argument (the pool has other streams, or too few segments; the member's name
    // is too long); unsupported_version; not_found (must_exist). No record is changed then.
    static Result<RaftLog> open(const std::filesystem::path& path, const RaftOptions& options = {});
    // The same for a pool that is open.
    static Result<RaftLog> open(Log log, const RaftOptions& options = {});
    // Whether a RaftLog has claimed this pool (Log::claim), as each open for writing does.
    static bool is_in(const Log& log);

    RaftLog(RaftLog&& other) noexcept;
    RaftLog& operator=(RaftLog&& other) noexcept;
    ~RaftLog();  // As close(), with errors ignored.

    // Applies the changes in order. A crash leaves all of them or none. At return they are durable,
    // and so are all earlier batches.
    // Errors, after which nothing has changed: invalid_argument (a gap in the indexes; an index
    // above kRaftIndexMax; an unknown kind); below_low_water (an append or a truncation at a
    // compacted index); never_appended (a compaction beyond the last entry); record_too_large (an
    // entry, a key or a value); full (the message names the groups that hold the space); disk_full
    // (the pool cannot grow); corrupt (a record that has to be relocated); read_only.
    // After io, the batch may or may not survive.
    Result<void> write(std::span<const RaftChange> batch);
    // The same without waiting for the force. Unless the call fails, `done` is called exactly once:
    // within the call, in a thread that forces the log, or in close(). Success also covers all
    // earlier batches, whose functions may be running still. `done` must not block, throw or call
    // this object. The call does wait for the device when it has to free or add segments.
    // Further error: invalid_argument (an empty function).
    Result<void> write_async(std::span<const RaftChange> batch,
                             std::function<void(Result<void>)> done);

    // A group that does not exist is reported as an empty one.
    Result<RaftGroup> group(uint64_t group) const;
    // The groups that exist, in ascending order.
    Result<std::vector<RaftGroup>> groups() const;
    // The term of an entry, or of the last compacted one, which has the index first_index - 1.
    // Errors: below_low_water (it was compacted), never_appended (it is not there yet).
    Result<uint64_t> term(uint64_t group, uint64_t index) const;
    // The entries from `begin` up to, but without, `end`. It stops before the entry with which
    // their data would exceed `bytes_max`, unless that is the first.
    // Errors: as term(); invalid_argument (the range ends before it begins); corrupt.
    Result<std::vector<RaftEntry>> entries(uint64_t group, uint64_t begin, uint64_t end,
                                           uint64_t bytes_max = UINT64_MAX) const;
    // The value, or nothing if the key has none. Errors: corrupt.
    Result<std::optional<std::string>> get(uint64_t group, std::string_view key) const;

    const std::string& member() const;  // It is empty if no open has given one.
    const Log& log() const;
    Counters counters() const;  // They include the relocated records.

    // Waits for the forces that have been requested. Errors: as Log::close.
    Result<void> close();

  private:
    explicit RaftLog(std::unique_ptr<raft::Store> store);
    std::unique_ptr<raft::Store> store_;
};

}  // namespace cinnabar

// The files of a RecoverableMemory, and their mappings.
//
// A file has a header of 64 KiB, which starts with kRegionMagic and six 64-bit numbers: a random
// id, the region's size, a generation, the runs that wrote the last even and the last odd
// generation, and a count of finished edits in place. The generation is 0 until a checkpoint has
// listed the file, and then counts truncations. It is written before the checkpoint, so it may be
// one ahead. A run is a random number. A TrailerNote follows these numbers. After the pages of the
// region comes one of 4096 bytes, the trailer, which ends with the id and a Progress.
//
// The header changes after the data, and the trailer before it. So the header shows that a file is
// too old for its pool and the trailer that it is too new, even if it was copied while it changed.
//
// A region grows in these steps, each of which is durable before the next:
//   1. The file is extended with zeros. Until step 4, a file may be longer than its header says.
//   2. The note gets the trailer's Progress, and says that there may be no trailer.
//   3. The old trailer is zeroed, because it will be part of the region.
//   4. The header gets the new size.
//   5. The new trailer is written, and then the note says so.
// After a crash the region therefore has its old or its new size, and the Progress is never lost. A
// copy with the header from before a growth and later data lacks its trailer, or has a second one.
//
// The checkpoint has kCheckpointMagic, the run, a Progress, and then the id and the generation of
// each file. Version 1 has kRegionMagic, no run and no Progress, and its files have no trailer.
//
// After a failed write-back, the page cache shows bytes that the disk lacks. So an open reloads
// each file from its device, unless the last run synced it when it closed and never saw an error.
// That run leaves the extended attribute kClosedAttribute, which the next open removes. A flag in
// the header would not do: its removal could itself be lost in a failed write-back.
//
// Each file has a shared mapping. Unless stores are made in place, the program gets a second,
// private one, so its stores never reach the file. Errors are thrown.
#pragma once

#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <unordered_set>
#include <vector>

#include "cinnabar/memory.hpp"
#include "os/file_lock.hpp"
#include "os/ownership.hpp"
#include "os/sync_owner.hpp"

namespace cinnabar::services {

inline constexpr std::string_view kRegionMagic = "cinnabar region1";
inline constexpr std::string_view kCheckpointMagic = "cinnabar region2";
inline constexpr const char* kClosedAttribute = "user.cinnabar.closed";

// How much of the log has reached the files, or may have.
struct Progress {
    uint64_t lsn = 0;         // The newest undo record, or redo record of a commit.
    uint64_t redo_bytes = 0;  // The total of all commits, which need not end in the order of LSNs.

    void add(Lsn record, uint64_t bytes) {
        lsn = std::max(lsn, record.value);
        redo_bytes += bytes;
    }
};

// Files from before there was such a note have zeros in its place, and no id in the trailer.
struct TrailerNote {
    Progress progress;         // The file has reached at least this.
    uint64_t has_trailer = 0;  // If it is 1, the trailer is where the size says, and has the id.
};

class Regions {
  public:
    // `checkpoint` is the state of the participant's last checkpoint. This creates the files that
    // are new, and changes no others. No file ends up more open than `pool` says. Without it, new
    // files are private, and the others stay as they are.
    Regions(const MemoryOptions& options, std::optional<std::string_view> checkpoint,
            std::optional<os::Ownership> pool);

    // These are for recovery, before it changes a file. They throw `wrong_layout` if a file is from
    // another moment than the log.
    const Progress& at_checkpoint() const { return at_checkpoint_; }
    void require_not_after(const Progress& logged) const;
    void require_edits(uint64_t index, uint64_t count) const;
    // Recovery calls this after those checks, and before any method below. It gives the regions
    // their stated sizes. If the disk has no room for all of them, no file changes. After any error
    // there are no regions.
    void accept();
    // Spares the next open the reload, if the files can be synced. Call it after the last store,
    // and only if there was no error.
    void mark_closed() const noexcept;

    // These may be called by any thread.
    size_t count() const { return files_.size(); }
    std::span<char> view(size_t index) const { return files_[index].view; }
    const os::OpenFile& file(size_t index) const { return files_[index].file; }
    uint64_t address_of(const void* pointer, size_t bytes) const;
    // The range in the program's view, and in the file. They throw `corrupt` if there is none.
    std::span<char> in_view(uint64_t address, uint64_t bytes) const;
    std::span<char> in_file(uint64_t address, uint64_t bytes) const;
    // An access to a page that the disk cannot supply or back raises SIGBUS. These throw `io`
    // instead, and make the pages present. They do nothing before Linux 5.14.
    void require_readable_in_file(uint64_t address, uint64_t bytes) const;
    void require_writable_in_view(uint64_t address, uint64_t bytes) const;
    // Stores to the file with that check, which is left out for `pages`. It adds its own to them.
    using Pages = std::unordered_set<uint64_t>;
    void store_in_file(uint64_t address, std::string_view bytes, Pages& pages) const;
    // In place: a range is durable after flush() and then drain().
    void flush(uint64_t address, uint64_t bytes) const;
    void drain() const;
    // Call this before the stores that it covers.
    void announce(size_t index, const Progress& progress) const;
    void announce_in_all(const Progress& progress) const;
    // In place: counts an edit whose stores are done, and returns the count. It needs drain().
    uint64_t count_edit(size_t index) const;

    // These are for one truncation at a time.
    // Copies a list of changes to the files. Returns the sorted addresses of the pages that are
    // left for write_back() or sync().
    std::vector<uint64_t> store_in_files(std::string_view changes, const Progress& progress) const;
    void write_back(std::span<const uint64_t> pages) const;
    // Makes the files durable, and returns the state for the next checkpoint.
    std::string sync(const Progress& progress);
    // That checkpoint is durable.
    void confirm();

  private:
    struct Unmap {
        size_t bytes;
        void operator()(char* address) const;
    };
    using Mapping = std::unique_ptr<char, Unmap>;
    struct Listing {
        uint64_t id, generation;
    };
    struct File {
        enum class Use : uint8_t { reads, stores };

        os::OpenFile file;
        std::unique_ptr<os::FileLock> lock = {};
        Listing listing = {};
        bool is_listed = false, is_new = false;
        // These describe the file as it was opened.
        uint64_t found_bytes = 0, found_file_bytes = 0;
        TrailerNote found = {};  // Its Progress includes the trailer's.
        uint64_t stated_bytes = 0;
        bool is_persistent_memory = false;
        bool has_device = true;  // It is false on tmpfs.
        std::shared_ptr<os::SyncOwner> syncs =
            std::make_shared<os::SyncOwner>(file.descriptor(), file.path());
        Mapping shared = {nullptr, {}}, copy = {nullptr, {}};
        std::span<char> view = {};  // It is empty until accept().

        char* data() const;
        uint64_t& edits() const;
        Progress& trailer() const;
        bool must_extend() const;
        std::string closed_mark() const;
        void reload_unless_closed() const;
        void prevent_stale_blocks() const;
        void populate(std::span<char> range, Use use) const;
        void sync() const { value_of(syncs->sync()); }
        void read_trailer();
        void grow() const;
        void write_trailer() const;
        void flush(const void* first, size_t bytes) const;
        uint64_t next_generation() const { return is_listed ? listing.generation + 1 : 0; }
    };

    File open_file(const RegionOptions& region, const std::optional<Listing>& listed) const;
    static void map(File& opened, const MemoryOptions& options);
    void extend_files() const;
    void close_and_remove_new_files();
    const File& file_of(uint64_t address, uint64_t bytes) const;

    std::vector<File> files_;
    const std::optional<os::Ownership> pool_;
    const uint64_t run_;
    const pid_t process_ = ::getpid();
    uint64_t listed_run_ = 0;  // It is 0 without a checkpoint, and for version 1.
    Progress at_checkpoint_;
};

}  // namespace cinnabar::services

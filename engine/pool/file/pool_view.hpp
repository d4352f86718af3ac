// A pool file that is mapped for reading, beside a writer or without one.
//
// It holds no lock, so a writer may open the pool at any time, and every byte may change while it
// is read. If there is no writer, the open locks the pool for a moment, to let libpmemobj verify
// its metadata and roll back an interrupted change of a table row. That needs write permission, and
// a private mapping, which a DAX device does not allow. Otherwise it is left out. What a mirror has
// better is corrected in a private mapping, as far as recovery reads it. Any thread may use a view.
#pragma once

#include <mutex>

#include "os/mapping.hpp"
#include "pool/mirror/pairing.hpp"
#include "pool/pool.hpp"

namespace cinnabar::pool {

class PoolView {
  public:
    // It takes the name of either file of a mirrored pool.
    // Errors: as a read-only Pool::open. It is `locked` only by a program that does not admit
    // readers: release 0.1.0, a salvage, or a writer on a network file system.
    static Result<std::shared_ptr<PoolView>> open(const std::filesystem::path& path,
                                                  const OpenOptions& options);

    // The segments that the pool has now. The memory stays mapped until close().
    std::shared_ptr<const Space> space();
    // Whether a writer had the pool open when the view was opened, or has opened it since.
    bool has_writer() const;
    // It rises at each open for writing. It is 0 if its page cannot be read.
    uint64_t run_id() const;

    const std::filesystem::path& path() const { return path_; }
    const MediumInfo& medium() const { return medium_; }
    uint64_t file_bytes() const;
    const std::vector<std::string>& notes() const { return notes_; }
    bool had_unsafe_shutdown() const { return had_unsafe_shutdown_; }

    // Empty if the pool has no mirror. If it has an error, only one file is read.
    const std::optional<Pairing>& pairing() const { return pairing_; }
    // Why libpmemobj's bytes in the pool were refused, if the mirror has made up for that.
    const std::optional<Difference>& refusal() const { return refusal_; }

    // Whether overlayfs has copied the file for a writer, whose changes this view cannot see. That
    // happens only to a process that may not write the file.
    bool maps_lower_layer() const;
    uint64_t file_identity() const { return file_.identity(); }
    // Errors: replaced (another file has the pool's name, or has overwritten it; the pool has no
    // name left, if `needs_name` is set; maps_lower_layer()).
    Result<void> check_not_replaced(bool needs_name) const;

    // Afterwards space() returns the last space, whose memory is gone. Errors: replaced.
    Result<void> close();

  private:
    explicit PoolView(const std::filesystem::path& named);
    bool uses_mirror() const { return pairing_ && !pairing_->error; }
    Result<void> map_despite(Error error, const OpenOptions& options);
    Result<void> correct_from_mirror(Scope scope);
    void lock_watched_pages();
    Result<void> try_open(const OpenOptions& options);
    Result<void> inspect(const OpenOptions& options);
    Result<void> probe_and_map(const OpenOptions& options);
    Result<void> map(const format::Superblock& superblock, uint64_t file_bytes, bool is_private);

    const std::optional<Pairing> pairing_;
    const std::filesystem::path path_;
    std::filesystem::path absolute_path_;
    os::File file_;
    os::File mirror_file_;
    std::optional<Difference> refusal_;
    MediumInfo medium_;
    std::vector<std::string> notes_;
    bool had_unsafe_shutdown_ = false;
    bool had_writer_ = false;
    std::optional<uint64_t> first_run_id_;  // Empty if its page cannot be read.
    const std::byte* head_ = nullptr;       // The start of the first mapping.
    uint64_t catalogue_offset_ = 0;
    std::optional<os::LockedPages> locked_run_id_, locked_catalogue_;

    mutable std::mutex mutex_;
    std::vector<std::unique_ptr<os::Mapping>> mappings_;
    std::vector<std::unique_ptr<os::Mapping>> mirror_mappings_;
    bool is_private_ = false;  // The last mapping has rows that were rolled back, or corrections.
    format::Superblock superblock_;
    uint64_t file_bytes_ = 0;
    std::shared_ptr<const Space> space_;
};

}  // namespace cinnabar::pool

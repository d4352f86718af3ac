// The pool that is being backed up. A writer may change it at any time, so whatever it overtakes
// fails with below_low_water, and can be tried again. Errors are thrown.
#pragma once

#include "backup/piece_writer.hpp"
#include "log/backup/pool_source.hpp"

namespace cinnabar::backup {

// What changes when frames that were durable may have changed.
struct Epoch {
    uint64_t reopenings = 0;                   // Of the LivePool.
    uint64_t run = 0;                          // libpmemobj's count of opens.
    std::map<uint32_t, uint64_t> truncations;  // By stream.

    friend bool operator==(const Epoch&, const Epoch&) = default;
};

struct Snapshot {
    PoolState pool;  // It has no regions, and nothing outside of the log.
    Epoch epoch;
    bool is_skewed = false;
};

// A segment in the pool or in its archive.
struct SegmentView {
    log::Segment segment;
    std::shared_ptr<const pool::Space> space;

    // Whether the pool has these frames.
    bool holds(const Piece& piece) const;
    // The LSN of the first corrupt frame in the piece's range, if there is one and all other frames
    // are the piece's. `stored` is the content of the piece.
    std::optional<uint64_t> corruption_in(const Piece& piece, Bytes stored) const;
    // Throws if the writer has changed the segment since it was opened.
    void require_unchanged() const;
    // Pages that this process has mapped would make the writer's forces longer.
    void unmap() const;
};

class LivePool {
  public:
    LivePool(const std::filesystem::path& path, std::chrono::milliseconds lock_timeout);

    const std::filesystem::path& path() const { return path_; }
    uint64_t file_identity() const { return source_->view().file_identity(); }
    format::Superblock superblock() const;
    std::optional<log::Archive> archive() const;

    // `saved` is the state of the folder's newest point, or null. A pool without a writer may be
    // corrupt below its ends.
    Snapshot take_snapshot(const PoolState* saved);
    std::string corrupt_stream() const { return source_->corrupt_stream(); }
    // Throws if a stream was truncated since the snapshot.
    void require_not_truncated(const Snapshot& snapshot) const;

    // Any thread may call these, between snapshots. A segment that the pool has reused is taken
    // from its archive. The first one returns nothing if that lacks it too.
    std::optional<SegmentView> find(const StreamEntry& stream, uint64_t lsn) const;
    // Verifies and compresses the frames of a range within one segment.
    CompressedPiece copy(const StreamEntry& stream, format::LsnRange range) const;

  private:
    Snapshot read_snapshot();
    void reopen(const log::StreamEnds& known_durable = {});
    bool has_gone_back();

    const std::filesystem::path path_;
    const std::chrono::milliseconds lock_timeout_;
    std::shared_ptr<log::PoolSource> source_;
    std::optional<log::Archive> archive_;
    uint64_t reopenings_ = 0;
    uint64_t run_ = 0;
    std::map<uint32_t, uint64_t> announced_;  // By stream, at the last snapshot.
};

}  // namespace cinnabar::backup

// The pages of one file whose write-back has failed. Linux counts them as clean, so the page cache
// has data that the device lacks, until a page is written again or evicted.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <vector>

#include "crashkit/directory/model/timeline.hpp"

namespace cinnabar::crash::directory {

// The whole pages that hold these sectors.
SectorRange pages_of(const SectorStore& store, SectorRange range);

// Whether the real page cache has a dirty page in the range. It is unknown before Linux 6.5, and
// always false on tmpfs.
std::optional<bool> has_dirty_page(const SectorStore& store, int file, SectorRange range);

class FailedPages {
  public:
    struct Failed {
        ContentId on_device = 0;
        bool is_stuck = false;  // Its block was preallocated, so writing it again does not help.
    };
    using BySector = std::map<uint64_t, Failed>;

    void note_allocation(SectorRange range) { allocated_.push_back(range); }
    void note_write(SectorRange range) { written_.push_back(range); }
    void note_sync() { synced_writes_ = written_.size(); }
    // The sync has failed, and the timeline is that of the calls before it.
    void add(const Timeline& timeline, SectorStore& store, NodeId node, const Sync& sync);

    // Returns the failed sectors of the range, and forgets them. It keeps the stuck ones if the
    // pages stay in the cache.
    BySector take(SectorRange range, bool stay_cached);
    const BySector& sectors() const { return sectors_; }
    std::vector<SectorRange> pages_in(const SectorStore& store, SectorRange range) const;
    bool is_stuck(uint64_t sector) const;

  private:
    bool is_only_allocated(SectorRange page) const;

    BySector sectors_;
    std::vector<SectorRange> allocated_;
    std::vector<SectorRange> written_;  // A write of zeros makes no change, but fills its blocks.
    size_t synced_writes_ = 0;
};

}  // namespace cinnabar::crash::directory

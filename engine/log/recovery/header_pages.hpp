// The kernel maps 64 KiB around each segment header that recovery reads. This class unmaps those
// pages again, so that the resident memory does not grow with the pool. It leaves the newest
// segment of each stream mapped, because recovery verifies that one next.
#pragma once

#include <algorithm>
#include <map>
#include <mutex>
#include <span>
#include <utility>
#include <vector>

#include "log/read/segment_summary.hpp"

namespace cinnabar::log {

class HeaderPages {
  public:
    HeaderPages(const pool::Space& space, std::span<const SegmentHead> readings)
        : space_(space), readings_(readings) {}

    // The readings of the segments in [first, end) are complete. Any thread may call this.
    void unmap(size_t first, size_t end) {
        if (space_.unmap_pages == nullptr) return;
        std::vector<const std::byte*> bases = keep_newest(first, end);
        std::ranges::sort(bases);
        for (size_t next = 0; next < bases.size();) {  // Neighbours share one system call.
            const std::byte* const low = bases[next];
            uint64_t length = 0;
            for (; next < bases.size() && bases[next] == low + length; ++next)
                length += space_.segment_bytes;
            space_.unmap_pages(low, length);
        }
    }

  private:
    // Returns the segments that are not kept, including those that a newer one has displaced.
    std::vector<const std::byte*> keep_newest(size_t first, size_t end) {
        std::vector<const std::byte*> others;
        const std::lock_guard lock(mutex_);
        for (size_t segment = first; segment < end; ++segment) {
            size_t other = segment;
            if (const SegmentHead& reading = readings_[segment]; reading.linked) {
                const auto [kept, is_first] = newest_.try_emplace(reading.link.stream, segment);
                if (is_first) continue;
                if (reading.base_lsn > readings_[kept->second].base_lsn)
                    std::swap(other, kept->second);
            }
            others.push_back(space_.segments[other]);
        }
        return others;
    }

    const pool::Space& space_;
    const std::span<const SegmentHead> readings_;
    std::mutex mutex_;
    std::map<uint32_t, size_t> newest_;  // By stream number.
};

}  // namespace cinnabar::log

// Asks for the pages of a segment on a disk before a reader touches them. A load from a page that
// has left the memory raises SIGBUS if the device or its file system has failed since.
//
// A probe is a system call, so one serves the following frames too, for a short time.
#pragma once

#include <chrono>

#include "format/verdict.hpp"

namespace cinnabar::log {

class PageProbe {
  public:
    // Adds what cannot be read of the frame at `lsn` to the segment's unreadable ranges.
    void probe_frame(format::SegmentLife& life, uint64_t lsn);

  private:
    void probe(format::SegmentLife& life, Bytes wanted);

    uintptr_t begin_ = 0, end_ = 0;  // These addresses were readable at that time.
    std::chrono::nanoseconds probed_at_{0};
};

}  // namespace cinnabar::log

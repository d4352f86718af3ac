// Asks for the pages of a stream on a disk before a reader touches them. A load from a page that
// has left the memory raises SIGBUS if the device or its file system has failed since.
//
// A probe is a system call. So it covers a window of 64 KiB, and serves all readers of the stream
// for a short time. Any thread may call the method.
#pragma once

#include <array>
#include <atomic>
#include <functional>

#include "format/verdict.hpp"

namespace cinnabar::log {

class PageProbe {
  public:
    // `end_lsn` gives the end of the stream. The pages after it need not be in memory.
    explicit PageProbe(std::function<uint64_t()> end_lsn) : end_lsn_(std::move(end_lsn)) {}

    // Adds what cannot be read of the frame at `lsn` to the segment's unreadable ranges.
    void probe_frame(format::SegmentLife& life, uint64_t lsn);

  private:
    void probe(format::SegmentLife& life, Bytes wanted, uint64_t tick);
    // Returns whether the window that contains `last` is readable up to that byte.
    bool probe_window(const format::SegmentLife& life, const std::byte* last, uint64_t tick);

    const std::function<uint64_t()> end_lsn_;
    // Each word has the number of the last readable page of a window, and below that the tick.
    std::array<std::atomic<uint64_t>, 1024> windows_ = {};
};

}  // namespace cinnabar::log

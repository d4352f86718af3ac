// The ways in which this processor can store a frame so that one fence makes it durable.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <vector>

#include "rivals/lane.hpp"

namespace cinnabar::bench {

// A frame is a header, the record, and zeros up to the end of a cache line.
using FloorHeader = std::array<uint64_t, 4>;
static_assert(sizeof(FloorHeader) == kFrames.header_bytes);

struct FloorCopy {
    const char* name;
    // `to` is the start of a cache line.
    void (*store)(std::byte* to, const FloorHeader& header, Bytes record);
};

// There is at least one.
std::vector<FloorCopy> floor_copies();

inline void floor_fence() {
#if defined(__x86_64__)
    asm volatile("sfence" ::: "memory");
#else
    asm volatile("dsb sy" ::: "memory");
#endif
}

}  // namespace cinnabar::bench

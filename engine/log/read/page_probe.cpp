#include "log/read/page_probe.hpp"

#include <algorithm>
#include <ctime>

#include "format/codec.hpp"
#include "os/cache_drops.hpp"
#include "os/mapping.hpp"

namespace cinnabar::log {

namespace {

// A fault maps the cached pages of such an aligned range in any case.
constexpr uint64_t kWindowBytes = uint64_t{64} << 10;

// The number of a page of 4 KiB has at most 40 bits.
constexpr int kTickBits = 24;
constexpr uint64_t kTickMask = (uint64_t{1} << kTickBits) - 1;

// A probe holds within its tick of 8 ms. The kernel reclaims a page that was used so recently only
// under heavy pressure, but the writer drops large folios, and that begins another tick. This clock
// takes a quarter of the time of the precise one.
uint64_t present_tick() {
    timespec now = {};
    ::clock_gettime(CLOCK_MONOTONIC_COARSE, &now);
    const uint64_t time =
        static_cast<uint64_t>(now.tv_sec) << 7 | static_cast<uint64_t>(now.tv_nsec) >> 23;
    return (time + os::cache_drops.load(std::memory_order_relaxed)) & kTickMask;
}

uint64_t address_of(const std::byte* byte) {
    return reinterpret_cast<uintptr_t>(byte);
}

}  // namespace

void PageProbe::probe_frame(format::SegmentLife& life, uint64_t lsn) {
    const uint64_t offset = life.offset_of(lsn), tick = present_tick();
    const std::byte* const frame = life.base + offset;
    probe(life, {frame, format::kLineBytes}, tick);
    if (!life.readable(frame, format::kLineBytes)) return;
    const format::FrameHeader header = format::read_frame_header(frame);
    const uint64_t bytes =
        format::summed_bytes(header.type(), format::padded_bytes(header.payload_bytes()));
    probe(life, {frame, std::min(bytes, life.segment_bytes - offset)}, tick);
}

// Only a failure of the wanted pages counts.
void PageProbe::probe(format::SegmentLife& life, Bytes wanted, uint64_t tick) {
    for (uint64_t done = 0; done < wanted.size();) {
        done =
            std::min(wanted.size(), done + kWindowBytes - address_of(&wanted[done]) % kWindowBytes);
        if (probe_window(life, &wanted[done - 1], tick)) continue;
        for (const Bytes& lost : os::find_unreadable(wanted.data(), wanted.size()))
            if (life.readable(lost.data(), lost.size())) life.unreadable.push_back(lost);
        return;
    }
}

// A window may begin in another segment, but not before the mapping, whose head has no segment.
bool PageProbe::probe_window(const format::SegmentLife& life, const std::byte* last,
                             uint64_t tick) {
    constexpr uint64_t kWindowPages = kWindowBytes / format::kPageBytes;
    const uint64_t page = address_of(last) / format::kPageBytes, window = page / kWindowPages;
    std::atomic<uint64_t>& known = windows_[window % windows_.size()];
    if (const uint64_t word = known.load(std::memory_order_relaxed), probed = word >> kTickBits;
        (word & kTickMask) == tick && probed / kWindowPages == window && probed >= page)
        return true;
    const std::byte* const first = last - address_of(last) % kWindowBytes;
    const uint64_t end_lsn = std::clamp(end_lsn_(), life.base_lsn, life.end_lsn());
    const std::byte* const end =
        std::clamp(life.base + life.offset_of(end_lsn), last + 1, first + kWindowBytes);
    if (!os::find_unreadable(first, static_cast<uint64_t>(end - first)).empty()) return false;
    known.store(address_of(end - 1) / format::kPageBytes << kTickBits | tick,
                std::memory_order_relaxed);
    return true;
}

}  // namespace cinnabar::log

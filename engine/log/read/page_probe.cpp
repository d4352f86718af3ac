#include "log/read/page_probe.hpp"

#include <algorithm>
#include <ctime>

#include "base/system_page.hpp"
#include "format/codec.hpp"
#include "os/mapping.hpp"

namespace cinnabar::log {

namespace {

// The kernel reclaims a page that was just used only under heavy pressure.
constexpr std::chrono::milliseconds kProbeHoldsFor{10};

// A fault maps the cached pages of such an aligned range in any case.
constexpr uintptr_t kWindowBytes = uintptr_t{64} << 10;

// It takes a quarter of the time of the precise clock.
std::chrono::nanoseconds coarse_time() {
    timespec now = {};
    ::clock_gettime(CLOCK_MONOTONIC_COARSE, &now);
    return std::chrono::seconds(now.tv_sec) + std::chrono::nanoseconds(now.tv_nsec);
}

}  // namespace

void PageProbe::probe_frame(format::SegmentLife& life, uint64_t lsn) {
    if (const auto now = coarse_time(); now - probed_at_ > kProbeHoldsFor) {
        begin_ = end_ = 0;
        probed_at_ = now;
    }
    const uint64_t offset = life.offset_of(lsn);
    const std::byte* const frame = life.base + offset;
    probe(life, {frame, format::kLineBytes});
    if (!life.readable(frame, format::kLineBytes)) return;
    const format::FrameHeader header = format::read_frame_header(frame);
    const uint64_t bytes =
        format::summed_bytes(header.type(), format::padded_bytes(header.payload_bytes()));
    probe(life, {frame, std::min(bytes, life.segment_bytes - offset)});
}

// A reader that goes on from the last probe gets a whole window. Its later pages may be after the
// end of the stream, so only a failure of the wanted ones counts.
void PageProbe::probe(format::SegmentLife& life, Bytes wanted) {
    const auto begin = reinterpret_cast<uintptr_t>(wanted.data());
    uintptr_t end = begin + wanted.size();
    if (begin >= begin_ && end <= end_) return;
    if (begin >= begin_ && begin <= end_)
        end = std::min((end + kWindowBytes - 1) / kWindowBytes * kWindowBytes,
                       reinterpret_cast<uintptr_t>(life.base) + life.segment_bytes);
    begin_ = end_ = 0;
    if (os::find_unreadable(wanted.data(), end - begin).empty()) {
        begin_ = whole_pages_of(begin);
        end_ = whole_pages_of(end + system_page_bytes() - 1);
    } else if (life.readable(wanted.data(), wanted.size())) {
        for (const Bytes& lost : os::find_unreadable(wanted.data(), wanted.size()))
            life.unreadable.push_back(lost);
    }
}

}  // namespace cinnabar::log

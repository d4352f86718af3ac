#include "log/read/segment_summary.hpp"

#include <cstring>

#include "pool/catalogue/tables.hpp"

namespace cinnabar::log {

namespace {

using format::FrameCursor;
using format::FrameType;
using format::HeaderState;
using format::kFramesOffset;
using format::kLineBytes;

// The frame at an offset, taken to be at the LSN that it states. A frame that is valid in this way
// reveals the segment's base LSN.
format::Frame frame_as_stated(format::SegmentLife& life, uint64_t offset) {
    const uint64_t lsn = format::read_frame_header(life.base + offset).lsn;
    life.base_lsn = lsn - (offset - kFramesOffset);
    return format::frame_in(life, lsn);
}

// The generation under which the frame at an offset is valid, or 0. A frame states only the low
// half. The high half is that of the ceiling, or the one before.
uint64_t generation_at(const pool::Space& space, uint32_t segment, uint64_t offset,
                       uint64_t ceiling) {
    constexpr uint64_t kStep = uint64_t{1} << 32;
    const uint64_t high = ceiling / kStep * kStep;
    const uint32_t low = format::read_frame_header(space.segments[segment] + offset).generation;
    if (low == 0) return 0;
    for (const uint64_t half : {high, high - std::min(high, kStep)}) {
        format::SegmentLife life = life_of(space, segment, half | low, 0);
        if (frame_as_stated(life, offset).is_valid()) return life.generation;
    }
    return 0;
}

// Whether the link's position is right is for the chain to show.
SegmentHead read_link(const pool::Space& space, SegmentHead head, const std::byte* base) {
    if (head.header.state != HeaderState::valid) return head;
    format::SegmentLife life = life_of(space, head.segment, head.header.generation, 0);
    life.base = base;
    const bool is_link = format::read_frame_header(base + kFramesOffset).type() == FrameType::link;
    const format::Frame frame = frame_as_stated(life, kFramesOffset);
    head.linked = is_link && frame.is_valid() && frame.lsn % space.span() == 0;
    head.stale_link = is_link && !head.linked;
    if (!head.linked) return head;
    head.base_lsn = frame.lsn;
    head.durable_lsn = format::testimony(frame.header);
    std::memcpy(&head.link, frame.payload().data(), sizeof head.link);
    return head;
}

}  // namespace

SegmentHead read_head(const pool::Space& space, uint32_t segment, pool::Side side) {
    const std::byte* base = space.segments[segment];
    if (side == pool::Side::mirror) base = space.in(side, space.offset_of(base));
    return read_link(space, {segment, format::read_segment_header(space.id, segment, base)}, base);
}

SegmentHead read_head(const pool::Space& space, uint32_t segment) {
    return read_link(space, read_header(space, segment), space.segments[segment]);
}

SegmentHead read_header(const pool::Space& space, uint32_t segment) {
    const std::byte* const base = space.segments[segment];
    if (!space.unreadable_in(base, kFramesOffset + kLineBytes).empty())
        return {.segment = segment, .unreadable = true};
    SegmentHead head{segment, format::read_segment_header(space.id, segment, base)};
    if (head.header.state == HeaderState::unwritten &&
        format::read_frame_header(base + kFramesOffset).type() == FrameType::link &&
        generation_at(space, segment, kFramesOffset, pool::ceiling_of(space).value_or(0)) != 0)
        head.header.state = HeaderState::corrupt;
    return head;
}

SegmentHead with_unlinked_frames(const pool::Space& space, SegmentHead head) {
    if (head.linked || head.header.state != HeaderState::valid) return head;
    format::SegmentLife life = SegmentSource(space).in_pool(head.id(), 0).life;
    const auto low = static_cast<uint32_t>(life.generation);
    for (uint64_t at = kFramesOffset; at < life.segment_bytes && !head.frames_unlinked;
         at += kLineBytes)
        head.frames_unlinked = life.readable(life.base + at, kLineBytes) &&
                               format::read_frame_header(life.base + at).generation == low &&
                               frame_as_stated(life, at).is_valid();
    head.base_lsn = head.frames_unlinked ? life.base_lsn : 0;
    return head;
}

std::optional<SegmentHead> with_lost_header(const pool::Space& space, uint32_t segment,
                                            uint64_t ceiling) {
    uint64_t generation = 0;
    for (uint64_t at = kFramesOffset; at < space.segment_bytes; at += kLineBytes)
        generation = std::max(generation, generation_at(space, segment, at, ceiling));
    if (generation == 0) return std::nullopt;
    return with_unlinked_frames(space, read_link(space, {segment, {HeaderState::valid, generation}},
                                                 space.segments[segment]));
}

Damage Hole::as_damage(const std::string& stream) const {
    const std::string_view name = bytes.length_bytes == 0 ? "missing_segment"
                                  : is_gap()              ? "gap"
                                                          : name_of(verdict);
    return {stream, std::string(name), Lsn{begin}, bytes};
}

Hole take_hole(const Segment& segment, FrameCursor& frame) {
    Hole hole{{frame->lsn}, frame->verdict, frame.verdict_at_tail()};
    frame.next();
    hole.end = frame->lsn;
    hole.bytes = segment.range_of(hole.begin, hole.end);
    return hole;
}

SegmentSummary summarize(const Segment& segment, format::LsnRange range) {
    SegmentSummary summary;
    bool is_unbroken = true;
    FrameCursor frame(segment.life, range);
    while (frame) {
        is_unbroken &= frame->is_valid();
        format::ValidRun skipped;
        if (frame->is_valid()) {
            summary.durable_lsn = std::max(summary.durable_lsn, format::testimony(frame->header));
            summary.run.see(*frame);
        }
        if (frame->is_valid() && frame->type() != FrameType::gap)
            skipped = frame.skip_records();
        else
            summary.holes.emplace_back(take_hole(segment, frame)).run = summary.run;
        summary.durable_lsn = std::max(summary.durable_lsn, skipped.testified);
        summary.frames += is_unbroken ? 1 + skipped.frames : 0;
    }
    summary.end = frame->lsn;
    return summary;
}

std::string words_of(const Damage& damage) {
    const ByteRange& range = damage.range;
    std::string words = damage.verdict + " in ";
    words += damage.stream.empty() ? "the pool" : "stream '" + damage.stream + "'";
    if (damage.lsn) words += " at LSN " + std::to_string(damage.lsn->value);
    if (range.length_bytes == 0) return words;
    return words + (damage.in_mirror ? ", mirror" : ", pool") + " file bytes " +
           std::to_string(range.offset_bytes) + " to " +
           std::to_string(range.offset_bytes + range.length_bytes);
}

}  // namespace cinnabar::log

#include "log/read/frame_source.hpp"

#include <cstring>
#include <new>

namespace cinnabar::log {

Result<void> FrameSource::move_to(uint64_t lsn) {
    if (pinned_ && lsn >= pinned_->life.base_lsn && lsn < pinned_->life.end_lsn()) return {};
    // The old segment is unpinned last, because it keeps all later ones from being released.
    auto pinned = stream_.pin_or_fetch(lsn);
    if (!pinned) return fail(std::move(pinned.error()));
    if (pinned->is_watched()) {
        if (!copy_) copy_.reset(new (std::nothrow) std::byte[pinned->life.segment_bytes]);
        if (!copy_)
            return fail(Errc::no_memory,
                        "no memory for a copy of a segment of stream '" + stream_.name() + "'");
        life_of_copy_ = pinned->life;
        life_of_copy_.base = copy_.get();
        life_of_copy_.unreadable.clear();
        if (truncations_ == nullptr) noticed_truncations_ = pinned->truncations_then;
        truncations_ = pinned->truncations;
    }
    unpin();
    pinned_ = std::move(*pinned);
    return {};
}

Result<format::Frame> FrameSource::frame_at(uint64_t lsn) {
    for (;; unpin()) {
        if (auto moved = move_to(lsn); !moved) return fail(std::move(moved.error()));
        if (pinned_->is_on_disk) stream_.pages().probe_frame(pinned_->life, lsn);
        format::Frame frame = read_in(pinned_->life, lsn);
        if (!frame.is_valid()) [[unlikely]]
            frame = read_in_mirror(lsn).value_or(frame);
        if (pinned_->is_watched() && pinned_->was_truncated()) continue;
        if (frame.is_valid()) {
            if (pinned_->is_watched() && pinned_->life.unreadable.empty()) last_ = frame.header;
            return frame;
        }
        if (frame.verdict == format::Verdict::corrupt_unreadable || !pinned_->was_reused())
            return fail(corrupt_at(frame));
    }
}

Result<format::Frame> FrameSource::find(format::LsnRange range,
                                        bool (*is_wanted)(format::FrameType)) {
    while (range.begin < range.end) {
        auto frame = frame_at(range.begin);
        if (!frame || is_wanted(frame->type())) return frame;
        range.begin = frame->end();
    }
    return format::Frame{{}, range.begin};
}

// A frame that was read changes only by a truncation, or after its release.
bool FrameSource::is_overwritten() {
    if (!last_ || is_overwritten_) return is_overwritten_;
    const format::FrameHeader last = *last_;
    if (pinned_->is_on_disk) stream_.pages().probe_frame(pinned_->life, last.lsn);
    const std::byte* const stored = pinned_->life.base + pinned_->life.offset_of(last.lsn);
    if (!pinned_->life.readable(stored, format::kLineBytes) ||
        format::read_frame_header(stored) == last || last.lsn < stream_.low_water())
        return false;
    const auto now = frame_at(last.lsn);
    is_overwritten_ = now ? now->header != last && now->header.type() != format::FrameType::close
                          : now.error().code == Errc::corrupt;
    return is_overwritten_;
}

inline format::Frame FrameSource::read_in(const format::SegmentLife& source, uint64_t lsn) {
    return pinned_->is_watched() ? read_copy(source, lsn) : frame_in(source, lsn);
}

// Returns nothing unless the frame is valid there.
std::optional<format::Frame> FrameSource::read_in_mirror(uint64_t lsn) {
    const auto space = stream_.space();
    if (space->mirror == nullptr || pinned_->archived) return std::nullopt;
    if (!in_mirror_) in_mirror_ = life_in(*space, pool::Side::mirror, pinned_->life);
    const format::Frame frame = read_in(*in_mirror_, lsn);
    return frame.is_valid() ? std::optional(frame) : std::nullopt;
}

format::Frame FrameSource::read_copy(const format::SegmentLife& source, uint64_t lsn) {
    const uint64_t offset = source.offset_of(lsn);
    const std::byte* const stored = source.base + offset;
    if (!source.discarded.contains(lsn) || lsn == source.base_lsn) {
        if (!source.readable(stored, format::kLineBytes)) return frame_in(source, lsn);
        const format::FrameHeader header = format::read_frame_header(stored);
        const uint64_t bytes =
            format::summed_bytes(header.type(), format::padded_bytes(header.payload_bytes()));
        // Other bytes could overwrite the copies of frames that the reader still holds.
        if (header.generation != static_cast<uint32_t>(source.generation) || header.lsn != lsn ||
            bytes > source.segment_bytes - offset || !source.readable(stored, bytes)) {
            const format::Frame frame = frame_in(source, lsn);
            return frame.is_valid() ? read_copy(source, lsn) : frame;
        }
        std::memcpy(&copy_[offset], stored, bytes);
    }
    return frame_in(life_of_copy_, lsn);
}

void FrameSource::unpin() {
    pinned_.reset();
    in_mirror_.reset();
    last_.reset();
}

Error FrameSource::corrupt_at(const format::Frame& frame) const {
    if (pinned_->archived)
        return pinned_->corrupt_in_archive(stream_.name(), frame.lsn, frame.verdict,
                                           "reading can resume at a later record");
    const ByteRange line = pinned_->range_of(frame.lsn, frame.lsn + format::kLineBytes);
    return {Errc::corrupt,
            std::string(name_of(frame.verdict)) + " in stream '" + stream_.name() + "' at LSN " +
                std::to_string(frame.lsn) + ", pool file byte " +
                std::to_string(line.offset_bytes) +
                "; reading can resume at a later record, and a check lists all corruption",
            Lsn{frame.lsn}, line};
}

}  // namespace cinnabar::log

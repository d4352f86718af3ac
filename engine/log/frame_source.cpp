#include "log/frame_source.hpp"

#include <cstring>
#include <new>
#include <string>
#include <utility>

#include "log/archive.hpp"
#include "log/scan.hpp"
#include "pool/system.hpp"

namespace cinnabar::log {

Result<void> FrameSource::move_to(uint64_t lsn) {
    if (pinned_ && lsn >= life().base_lsn && lsn < life().end_lsn()) return {};
    // The old segment is unpinned last, because it keeps all later ones from being released.
    auto pinned = stream_.pin_or_fetch(lsn);
    if (!pinned) return fail(std::move(pinned.error()));
    if (pinned->truncations != nullptr) {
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

Result<format::Seen> FrameSource::frame_at(uint64_t lsn) {
    for (;; unpin()) {
        if (auto moved = move_to(lsn); !moved) return fail(std::move(moved.error()));
        const uint64_t offset = life().offset_of(lsn);
        const bool is_held = pinned_->truncations == nullptr;
        format::Seen seen = look_in(life(), offset);
        if (seen.verdict != format::Verdict::valid) [[unlikely]]
            seen = look_in_mirror(offset).value_or(seen);
        order_loads();
        if (!is_held && load_shared(*pinned_->truncations) != pinned_->truncations_then) continue;
        if (seen.verdict == format::Verdict::valid) {
            if (!is_held && life().unreadable.empty()) last_ = seen.header;
            return seen;
        }
        if (is_held || is_current(life())) return fail(corrupt_at(lsn, seen.verdict));
    }
}

// A frame that was read changes only by a truncation, or after its release.
bool FrameSource::is_overwritten() {
    if (!last_ || is_overwritten_) return is_overwritten_;
    const format::FrameHeader last = *last_;
    if (format::read_frame_header(life().base + life().offset_of(last.lsn)) == last ||
        last.lsn < stream_.low_water())
        return false;
    const auto now = frame_at(last.lsn);
    is_overwritten_ = now ? now->header != last && now->header.type() != format::FrameType::close
                          : now.error().code == Errc::corrupt;
    return is_overwritten_;
}

inline format::Seen FrameSource::look_in(const format::SegmentLife& source, uint64_t offset) {
    const bool is_held = pinned_->truncations == nullptr;
    frames_ = is_held ? source.base : copy_.get();
    return is_held ? format::look(source, offset, true) : look_at_copy(source, offset);
}

// Returns nothing unless the frame is valid there.
std::optional<format::Seen> FrameSource::look_in_mirror(uint64_t offset) {
    const auto space = stream_.space();
    if (space->mirror == nullptr || pinned_->archived) return std::nullopt;
    if (!in_mirror_) in_mirror_ = life_in(*space, pool::Side::mirror, life());
    const format::Seen seen = look_in(*in_mirror_, offset);
    return seen.verdict == format::Verdict::valid ? std::optional(seen) : std::nullopt;
}

format::Seen FrameSource::look_at_copy(const format::SegmentLife& source, uint64_t offset) {
    const std::byte* const frame = source.base + offset;
    if (!source.discarded.contains(source.lsn_at(offset)) || offset == format::kFramesOffset) {
        if (!source.readable(frame, format::kLineBytes)) return format::look(source, offset, true);
        const format::FrameHeader header = format::read_frame_header(frame);
        const uint64_t bytes =
            format::summed_bytes(header.type(), format::padded_bytes(header.payload_bytes()));
        // Other bytes could overwrite the copies of frames that the reader still holds.
        if (header.generation != static_cast<uint32_t>(source.generation) ||
            header.lsn != source.lsn_at(offset) || bytes > source.segment_bytes - offset ||
            !source.readable(frame, bytes)) {
            const format::Seen seen = format::look(source, offset, true);
            return seen.verdict == format::Verdict::valid ? look_at_copy(source, offset) : seen;
        }
        std::memcpy(&copy_[offset], frame, bytes);
    }
    return format::look(life_of_copy_, offset, true);
}

void FrameSource::unpin() {
    if (pinned_ && !pinned_->archived) stream_.unpin(pinned_->ordinal);
    pinned_.reset();
    in_mirror_.reset();
    last_.reset();
}

Error FrameSource::corrupt_at(uint64_t lsn, format::Verdict verdict) const {
    const uint64_t offset = file_offset_of(lsn);
    if (pinned_->archived)
        return {Errc::corrupt,
                std::string(format::name_of(verdict)) + " in the archive of stream '" +
                    stream_.name() + "' at LSN " + std::to_string(lsn) + ", byte " +
                    std::to_string(offset) + " of " + pool::quoted(pinned_->archived->path) +
                    "; reading can resume at a later record",
                Lsn{lsn}, std::nullopt};
    return {Errc::corrupt,
            std::string(format::name_of(verdict)) + " in stream '" + stream_.name() + "' at LSN " +
                std::to_string(lsn) + ", pool file byte " + std::to_string(offset) +
                "; reading can resume at a later record, and a check lists all corruption",
            Lsn{lsn}, ByteRange{offset, format::kLineBytes}};
}

}  // namespace cinnabar::log

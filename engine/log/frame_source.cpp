#include "log/frame_source.hpp"

#include <string>
#include <utility>

namespace cinnabar::log {

Result<void> FrameSource::move_to(uint64_t lsn) {
    if (pinned_ && lsn >= life().base_lsn && lsn < life().end_lsn()) return {};
    // The old segment is unpinned last, because it keeps all later ones from being released.
    auto pinned = stream_.pin(lsn);
    if (!pinned) return fail(std::move(pinned.error()));
    unpin();
    pinned_ = std::move(*pinned);
    return {};
}

Result<format::Seen> FrameSource::frame_at(uint64_t lsn) {
    if (auto moved = move_to(lsn); !moved) return fail(std::move(moved.error()));
    const format::Seen seen = format::look(life(), life().offset_of(lsn), true);
    if (seen.verdict == format::Verdict::valid) return seen;
    return fail(corrupt_at(lsn, seen.verdict));
}

void FrameSource::unpin() {
    if (pinned_) stream_.unpin(pinned_->ordinal);
    pinned_.reset();
}

Error FrameSource::corrupt_at(uint64_t lsn, format::Verdict verdict) const {
    const uint64_t offset = file_offset_of(lsn);
    return {Errc::corrupt,
            std::string(format::name_of(verdict)) + " in stream '" + stream_.name() + "' at LSN " +
                std::to_string(lsn) + ", pool file byte " + std::to_string(offset) +
                "; reading can resume at a later record, and a check lists all corruption",
            Lsn{lsn}, ByteRange{offset, format::kLineBytes}};
}

}  // namespace cinnabar::log

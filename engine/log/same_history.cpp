#include "log/same_history.hpp"

#include <algorithm>
#include <cstring>

#include "pool/system.hpp"
#include "pool/tables.hpp"

namespace cinnabar::log {

namespace {

// A copy keeps these parts of a frame. A salvage also rewrites the prefix of a relocated record.
bool is_same_frame(const format::SegmentLife& one, const format::SegmentLife& other,
                   const format::FrameHeader& header, const format::FrameHeader& other_header) {
    if (header.length_and_flags != other_header.length_and_flags ||
        header.service != other_header.service || header.kind != other_header.kind ||
        header.back_lines != other_header.back_lines)
        return false;
    uint64_t begin = 0, end = header.payload_bytes();
    if (header.type() == format::FrameType::pad) end = 0;
    if (header.type() == format::FrameType::run) end = sizeof(format::RunPayload);
    if (header.type() == format::FrameType::carried) begin = sizeof(format::CarriedPrefix);
    const uint64_t at = one.offset_of(header.lsn) + format::kHeaderBytes + begin;
    return std::memcmp(one.base + at, other.base + at, end - begin) == 0;
}

Result<void> compare_segment(const StreamSurvey& stream, const SourceSegment& own,
                             const SourceSegment& archived, std::optional<uint64_t>& discarded) {
    const auto differs_at = [&](uint64_t lsn) {
        return fail(other_history("the backup and " + pool::quoted(archived.archived->path) +
                                      " differ at LSN " + std::to_string(lsn) + " of stream '" +
                                      pool::name_in(stream.entry) + "'",
                                  Lsn{lsn}));
    };
    const uint64_t end = std::min(stream.end, own.life.end_lsn());
    if (archived.archived->end_lsn < end) return differs_at(archived.archived->end_lsn);
    for (uint64_t lsn = own.life.base_lsn + format::kLineBytes; lsn < end;) {
        const auto frame = archived.frame_at(stream, lsn);
        if (!frame) return fail(frame.error());
        const bool is_close = frame->header.type() == format::FrameType::close;
        if (discarded && !is_close) return differs_at(*discarded);
        // The backup has been verified, so a position without a frame is within a gap.
        const auto kept = format::look(own.life, own.life.offset_of(lsn), true);
        if (!discarded && kept.verdict == format::Verdict::valid &&
            kept.header.type() != format::FrameType::gap &&
            !is_same_frame(own.life, archived.life, kept.header, frame->header)) {
            if (!is_close) return differs_at(lsn);
            discarded = lsn;
        }
        lsn += frame->frame_bytes;
    }
    return {};
}

}  // namespace

Error other_history(const std::string& evidence, std::optional<Lsn> lsn) {
    return {Errc::invalid_argument,
            evidence +
                ", so they are of two histories: the pool was rolled back or cloned. Nothing was "
                "restored. Use the backup alone (cinnabar copy), or with its own archive",
            lsn, std::nullopt};
}

Result<std::optional<uint64_t>> compare_with_archive(const pool::Space& backup,
                                                     const PoolSurvey& survey,
                                                     const StreamSurvey& stream,
                                                     const std::vector<uint64_t>& lsns) {
    const uint64_t span = format::frame_space(backup.segment_bytes);
    StreamSurvey in_archive = stream;
    std::ranges::fill(in_archive.segments, OldSegment{format::kNoSegment, 0});
    std::optional<uint64_t> discarded;
    std::optional<size_t> missing;  // The last segment so far that only the backup has.
    for (size_t i = 0; i < stream.segments.size(); ++i) {
        const uint64_t base_lsn = (stream.first_ordinal + i) * span;
        // The last segment is the proof. A truncation needs every segment that it may have changed.
        if (!discarded && i + 1 < stream.segments.size() &&
            !std::ranges::binary_search(lsns, base_lsn)) {
            missing = i;
            continue;
        }
        const auto own = open_source(backup, survey, stream, i);
        const auto archived = own ? open_source(backup, survey, in_archive, i) : own;
        if (!archived) return fail(archived.error());
        if (auto same = compare_segment(stream, *own, *archived, discarded); !same)
            return fail(std::move(same.error()));
        if (missing == i - 1 && discarded == base_lsn + format::kLineBytes)
            return fail(survey.archive.value().missing(pool::name_in(stream.entry),
                                                       stream.entry.stream, base_lsn - span));
    }
    return discarded;
}

Result<void> check_linked(const ArchivedSegment& previous, const ArchivedSegment& next) {
    if (format::look(next.life, format::kFramesOffset, true).verdict != format::Verdict::valid)
        return {};  // That is corruption, which the walk over the frames reports.
    format::LinkPayload link;
    std::memcpy(&link, next.life.base + format::kFramesOffset + format::kHeaderBytes, sizeof link);
    if (link.predecessor_segment == format::kNoSegment ||
        (link.predecessor_segment == previous.life.segment &&
         link.predecessor_generation == previous.life.generation))
        return {};
    return fail(
        other_history(pool::quoted(next.path) + " does not continue " + pool::quoted(previous.path),
                      Lsn{next.life.base_lsn}));
}

}  // namespace cinnabar::log

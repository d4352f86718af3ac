#include "log/same_history.hpp"

#include <algorithm>
#include <cstring>

#include "base/crc32c.hpp"
#include "pool/system.hpp"
#include "pool/tables.hpp"

namespace cinnabar::log {

namespace {

// A copy keeps these parts of a frame. A salvage also rewrites the prefix of a relocated record.
std::array<uint32_t, 4> kept_fields(const format::FrameHeader& header) {
    return {header.length_and_flags, header.service, header.kind, header.back_lines};
}

std::string_view kept_payload(const format::SegmentLife& life, const format::FrameHeader& header) {
    uint64_t begin = 0, end = header.payload_bytes();
    if (header.type() == format::FrameType::pad) end = 0;
    if (header.type() == format::FrameType::run) end = sizeof(format::RunPayload);
    if (header.type() == format::FrameType::carried) begin = sizeof(format::CarriedPrefix);
    const uint64_t at = life.offset_of(header.lsn) + format::kHeaderBytes + begin;
    return {reinterpret_cast<const char*>(life.base + at), end - begin};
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
            (kept_fields(kept.header) != kept_fields(frame->header) ||
             kept_payload(own.life, kept.header) != kept_payload(archived.life, frame->header))) {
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
                                                     const std::vector<uint64_t>& lsns,
                                                     bool is_extended) {
    const uint64_t span = format::frame_space(backup.segment_bytes);
    StreamSurvey in_archive = stream;
    std::ranges::fill(in_archive.segments, OldSegment{format::kNoSegment, 0});
    std::optional<uint64_t> discarded;
    std::optional<size_t> missing;  // The last segment so far that only the backup has.
    for (size_t i = 0; i < stream.segments.size(); ++i) {
        const uint64_t base_lsn = (stream.first_ordinal + i) * span;
        // The last segment is the proof. A truncation needs every segment that it may have changed.
        if ((!is_extended || (!discarded && i + 1 < stream.segments.size())) &&
            !std::ranges::binary_search(lsns, base_lsn)) {
            missing = i;
            continue;
        }
        const auto own = open_source(backup, survey, stream, i);
        const auto archived = own ? open_source(backup, survey, in_archive, i) : own;
        if (!archived) return fail(archived.error());
        if (auto same = compare_segment(stream, *own, *archived, discarded); !same)
            return fail(std::move(same.error()));
        if (is_extended && missing == i - 1 && discarded == base_lsn + format::kLineBytes)
            return fail(survey.archive.value().missing(pool::name_in(stream.entry),
                                                       stream.entry.stream, base_lsn - span));
    }
    return discarded;
}

Beginning beginning_of(const format::SegmentLife& life, uint64_t end_lsn) {
    Beginning found{0, format::kSumSeed};
    for (uint64_t lsn = life.base_lsn + format::kLineBytes;
         lsn < std::min(end_lsn, life.end_lsn());) {
        const format::Seen seen = format::look(life, life.offset_of(lsn), true);
        if (seen.verdict != format::Verdict::valid ||
            seen.header.type() == format::FrameType::gap ||
            seen.header.type() == format::FrameType::close)
            break;
        const auto fields = kept_fields(seen.header);
        const std::string_view payload = kept_payload(life, seen.header);
        found.sum =
            crc32c(crc32c(found.sum, &fields, sizeof fields), payload.data(), payload.size());
        found.end_lsn = lsn += seen.frame_bytes;
    }
    return found;
}

// A beginning that ends early may have been truncated or salvaged since.
bool can_follow(const ArchivedSegment& previous, const format::SegmentLife& next,
                uint64_t end_lsn) {
    const Beginning& expected = previous.successor;
    if (expected.end_lsn == 0) return true;
    if (end_lsn < expected.end_lsn) return false;
    const Beginning found = beginning_of(next, expected.end_lsn);
    return found.end_lsn < expected.end_lsn || found.sum == expected.sum;
}

}  // namespace cinnabar::log

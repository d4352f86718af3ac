#include "log/backup/same_history.hpp"

#include "base/crc32c.hpp"
#include "log/parallel.hpp"

namespace cinnabar::log {

namespace {

// A copy keeps these parts of a frame. A salvage also rewrites the prefix of a relocated record.
std::array<uint32_t, 4> kept_fields(const format::FrameHeader& header) {
    return {header.length_and_flags, header.service, header.kind, header.back_lines};
}

std::string_view kept_payload(const format::Frame& frame) {
    Bytes bytes = frame.payload();
    if (frame.type() == format::FrameType::pad) bytes = {};
    if (frame.type() == format::FrameType::run) bytes = bytes.first(sizeof(format::RunPayload));
    if (frame.type() == format::FrameType::carried)
        bytes = bytes.subspan(sizeof(format::CarriedPrefix));
    return {reinterpret_cast<const char*>(bytes.data()), bytes.size()};
}

using Discarded = std::optional<uint64_t>;  // The LSN from which a truncation has discarded frames.

// Compares the stream's segment `i`, given what was discarded before it.
Result<Discarded> compare_segment(const pool::Space& backup, const PoolSurvey& survey,
                                  const ResolvedStream& stream, size_t i, Discarded discarded) {
    const uint64_t base_lsn = (stream.first_ordinal + i) * backup.span();
    const auto own = open_segment(backup, survey, stream, stream.segments[i], base_lsn);
    const auto other = own ? open_segment(backup, survey, stream, kInArchive, base_lsn) : own;
    if (!other) return fail(other.error());
    const auto differs_at = [&](uint64_t lsn) {
        return fail(other_history("the backup and " + quoted(other->archived->path) +
                                      " differ at LSN " + std::to_string(lsn) + " of stream '" +
                                      stream.name() + "'",
                                  Lsn{lsn}));
    };
    const format::LsnRange range{base_lsn + format::kLineBytes,
                                 std::min(stream.end, own->life.end_lsn())};
    if (other->archived->end_lsn < range.end) return differs_at(other->archived->end_lsn);
    format::FrameCursor kept(own->life, range);
    for (format::FrameCursor frame(other->life, range); frame; frame.next()) {
        while (kept->is_valid() && kept->end() <= frame->lsn) kept.next();
        if (!kept->is_valid()) return fail(nothing_copied(stream, *own, take_hole(*own, kept)));
        if (!frame->is_valid())
            return fail(nothing_copied(stream, *other, take_hole(*other, frame)));
        const bool is_close = frame->type() == format::FrameType::close;
        if (discarded && !is_close) return differs_at(*discarded);
        if (discarded || kept->lsn != frame->lsn || kept->type() == format::FrameType::gap ||
            (kept_fields(kept->header) == kept_fields(frame->header) &&
             kept_payload(*kept) == kept_payload(*frame)))
            continue;
        if (!is_close) return differs_at(frame->lsn);
        discarded = frame->lsn;
    }
    return discarded;
}

}  // namespace

Error other_history(const std::string& evidence, std::optional<Lsn> lsn) {
    return {Errc::invalid_argument,
            evidence +
                ", so they are of two histories: the pool was rolled back or cloned. A backup "
                "can be restored only alone (cinnabar copy), or with its own archive",
            lsn, std::nullopt};
}

Result<std::optional<uint64_t>> compare_with_archive(const pool::Space& backup,
                                                     const PoolSurvey& survey,
                                                     const ResolvedStream& stream,
                                                     const std::vector<uint64_t>& lsns,
                                                     bool is_extended, const BulkRunner& runner) {
    const uint64_t span = backup.span(), first = stream.first_ordinal;
    const auto is_archived = [&](size_t i) {
        return std::ranges::binary_search(lsns, (first + i) * span);
    };
    Discarded discarded;
    std::optional<size_t> missing;  // The last segment so far that only the backup has.
    const auto finish = [&](size_t i, Result<Discarded>& compared) -> Result<bool> {
        // The last segment is the proof. A truncation needs every segment that it may have changed.
        if (!is_archived(i) && (!is_extended || (!discarded && i + 1 < stream.segments.size()))) {
            missing = i;
            return true;
        }
        if (discarded || !is_archived(i))
            compared = compare_segment(backup, survey, stream, i, discarded);
        if (!compared) return fail(compared.error());
        discarded = *compared;
        if (is_extended && missing == i - 1 && discarded == (first + i) * span + format::kLineBytes)
            return fail(survey.archive.value().missing(stream.name(), stream.number(),
                                                       (first + i - 1) * span));
        return true;
    };
    const auto prepare = [&](size_t i) {
        return is_archived(i) ? compare_segment(backup, survey, stream, i, {}) : Discarded();
    };
    return run_in_order(runner, "comparing stream '" + stream.name() + "'", stream.segments.size(),
                        prepare, finish)
        .map([&] { return discarded; });
}

Beginning beginning_of(const format::SegmentLife& life, uint64_t end_lsn) {
    Beginning found{0, format::kSumSeed};
    for (format::FrameCursor frame(life, {life.base_lsn + format::kLineBytes, end_lsn});
         frame->is_valid() && frame->type() != format::FrameType::gap &&
         frame->type() != format::FrameType::close;
         frame.next()) {
        const auto fields = kept_fields(frame->header);
        const std::string_view payload = kept_payload(*frame);
        found = {frame->end(),
                 crc32c(crc32c(found.sum, &fields, sizeof fields), payload.data(), payload.size())};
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

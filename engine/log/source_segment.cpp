// Reads the segments that a survey lists.
#include "log/scan.hpp"
#include "log/survey.hpp"
#include "pool/compare_copies.hpp"
#include "pool/system.hpp"
#include "pool/tables.hpp"

namespace cinnabar::log {

Error nothing_copied(const Damage& damage) {
    return {Errc::corrupt,
            words_of(damage) + "; nothing was copied. Salvage the pool to save its intact records",
            damage.lsn, damage.range};
}

Result<SourceSegment> open_source(const pool::Space& old, const PoolSurvey& survey,
                                  const StreamSurvey& stream, size_t index) {
    const OldSegment& from = stream.segments.at(index).value();
    const uint64_t base_lsn =
        (stream.first_ordinal + index) * format::frame_space(old.segment_bytes);
    if (from.segment == format::kNoSegment) {
        const auto archived = survey.archive->open(stream.entry.stream, base_lsn);
        if (!archived && archived.error().code == Errc::not_found)
            return fail(survey.archive->missing(pool::name_in(stream.entry), stream.entry.stream,
                                                base_lsn));
        if (!archived) return fail(archived.error());
        if ((*archived)->life.segment_bytes != old.segment_bytes)
            return fail(Errc::corrupt, pool::quoted((*archived)->path) +
                                           " has another segment size than the backup");
        return SourceSegment{(*archived)->life, (*archived)->file_offset, *archived};
    }
    SourceSegment source{life_of(old, from.segment, from.generation, base_lsn)};
    source.file_offset = old.offset_of(source.life.base);
    source.life.discarded = stream.discarded;
    source.life.unreadable = old.unreadable_in(source.life.base, old.segment_bytes);
    source.repaired = std::make_shared<const std::vector<std::byte>>(
        pool::repaired_copy(old, source.life, stream.end));
    return source;
}

Result<format::Seen> SourceSegment::frame_at(const StreamSurvey& stream, uint64_t lsn) const {
    const format::Seen seen = format::look(life, life.offset_of(lsn), true);
    if (seen.verdict == format::Verdict::valid) return seen;
    const std::string verdict(name_of(seen.verdict));
    const std::string name = pool::name_in(stream.entry);
    const uint64_t offset = file_offset + life.offset_of(lsn);
    if (!archived)
        return fail(nothing_copied({name, verdict, Lsn{lsn}, {offset, format::kLineBytes}}));
    return fail({Errc::corrupt,
                 verdict + " in the archive of stream '" + name + "' at LSN " +
                     std::to_string(lsn) + ", byte " + std::to_string(offset) + " of " +
                     pool::quoted(archived->path) +
                     "; nothing was restored. A restore up to an earlier LSN can succeed",
                 Lsn{lsn}, std::nullopt});
}

}  // namespace cinnabar::log

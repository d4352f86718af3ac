#include "log/read/segment_source.hpp"

#include "base/shared_word.hpp"
#include "log/backup/archive.hpp"
#include "pool/catalogue/tables.hpp"
#include "pool/mirror/compare_copies.hpp"

namespace cinnabar::log {

bool is_current(const format::SegmentLife& life) {
    order_loads();
    return !life.readable(life.base, format::kFramesOffset) ||
           format::read_segment_header(life.pool, life.segment, life.base).generation <=
               life.generation;
}

bool Segment::was_truncated() const {
    order_loads();
    return is_watched() && load_shared(*truncations) != truncations_then;
}

bool Segment::was_reused() const {
    return is_watched() && !is_current(stored ? *stored : life);
}

Error Segment::corrupt_in_archive(const std::string& stream, uint64_t lsn, format::Verdict verdict,
                                  const char* remedy) const {
    return {Errc::corrupt,
            std::string(name_of(verdict)) + " in the archive of stream '" + stream + "' at LSN " +
                std::to_string(lsn) + ", byte " + std::to_string(range_of(lsn, lsn).offset_bytes) +
                " of " + quoted(archived->path) + "; " + remedy,
            Lsn{lsn}, std::nullopt};
}

Segment SegmentSource::in_pool(SegmentId id, uint64_t base_lsn) const {
    Segment segment{life_of(space_, id.segment, id.generation, base_lsn)};
    segment.file_offset = space_.offset_of(segment.life.base);
    segment.life.unreadable = space_.unreadable_in(segment.life.base, space_.segment_bytes);
    segment.is_on_disk = space_.is_on_disk;
    return segment;
}

Segment SegmentSource::watched(uint32_t stream, SegmentId id, uint64_t base_lsn) const {
    Segment segment = in_pool(id, base_lsn);
    if (const format::StreamLine* line = space_.line_of(stream)) {
        segment.truncations = &line->truncations;
        segment.truncations_then = load_shared(line->truncations);
        segment.life.discarded = pool::unfinished_truncation(space_, stream);
    }
    return segment;
}

Result<Segment> SegmentSource::in_archive(uint32_t stream, uint64_t base_lsn) const {
    const auto file = archive_->open(stream, base_lsn);
    if (!file) return fail(file.error());
    if ((*file)->life.segment_bytes != space_.segment_bytes)
        return fail(Errc::corrupt, quoted((*file)->path) +
                                       " has another segment size than the pool or its backup");
    return Segment{(*file)->life,
                   static_cast<uint64_t>((*file)->life.base - (*file)->mapping->base()), *file};
}

Segment SegmentSource::repaired(Segment segment, uint64_t end_lsn) const {
    if (space_.mirror == nullptr || segment.archived) return segment;
    segment.stored = segment.life;
    segment.copy = std::make_shared<const std::vector<std::byte>>(
        pool::repaired_copy(space_, segment.life, end_lsn));
    return segment;
}

}  // namespace cinnabar::log

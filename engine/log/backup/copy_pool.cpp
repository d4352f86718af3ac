// Each segment is verified and copied on its own, in any order. Only what depends on earlier
// segments is left for a second step in order: gaps, and the prefixes of relocated records.
#include "log/backup/copy_pool.hpp"

#include <cstring>
#include <set>

#include "format/node_names.hpp"
#include "log/parallel.hpp"
#include "medium/pmem_medium.hpp"

namespace cinnabar::log {

namespace {

using format::Frame;
using format::FrameHeader;
using format::FrameType;
using format::kLineBytes;
using format::SegmentLife;
using Role = format::RegisterRole;

// It only stores, and any thread may use it. Making one asks the processor for its features.
medium::PmemMedium& plain_medium() {
    static medium::PmemMedium medium(Domain::page);
    return medium;
}

template <class T>
void store_value(T& to, const T& value) {
    plain_medium().copy(Site::none, reinterpret_cast<std::byte*>(&to),
                        reinterpret_cast<const std::byte*>(&value), sizeof value);
}

Error cannot_store() {
    return {Errc::io, "cannot write the new pool: its device fails or is full; nothing was copied",
            std::nullopt, std::nullopt};
}

// A segment of the new pool. Its generation is its number plus 1. Each frame records its own LSN as
// durable, because the pool gets its name only when all of it is.
class NewSegment {
  public:
    NewSegment(const pool::Space& fresh, uint32_t segment, uint64_t base_lsn)
        : life_(life_of(fresh, segment, segment + 1, base_lsn)), base_(fresh.segments[segment]) {}

    // A page has refused a store, which was left out.
    bool has_failed() const { return has_failed_; }

    void begin(uint32_t stream, bool is_first, uint64_t end_lsn) {
        has_failed_ = !os::prefault(base_, life_.offset_of(end_lsn));
        if (has_failed_) return;
        is_writable_ = true;
        for (const size_t offset : format::kHeaderOffset)
            store_value(*reinterpret_cast<format::SegmentHeader*>(base_ + offset),
                        format::segment_header(life_.pool, life_.segment, life_.generation));
        const SegmentId before =
            is_first ? SegmentId() : SegmentId{life_.segment - 1, life_.segment};
        const format::LinkPayload link = link_payload(stream, before, life_.base_lsn);
        store_new(life_.base_lsn, FrameType::link, sizeof link, std::as_bytes(std::span(&link, 1)));
    }

    void store(FrameHeader header, std::span<const Bytes> parts) {
        header.generation = static_cast<uint32_t>(life_.generation);
        header.checksum = 0;
        header.distance_lines = 0;
        std::byte* const to = base_ + life_.offset_of(header.lsn);
        if (!is_writable_) {
            uint64_t payload_bytes = 0;
            for (const Bytes& part : parts) payload_bytes += part.size();
            has_failed_ |= !os::make_writable(to, format::padded_bytes(payload_bytes));
        }
        if (has_failed_) return;
        plain_medium().store_frame(Site::none, to, FrameWords{format::words_of(header)}, parts,
                                   life_.seed, StoreKind::cached);
    }

    void store_new(uint64_t lsn, FrameType type, uint64_t payload_bytes, Bytes payload = {}) {
        FrameHeader header;
        header.length_and_flags =
            format::length_and_flags(type, true, static_cast<uint32_t>(payload_bytes));
        header.lsn = lsn;
        store(header, {&payload, payload.empty() ? 0U : 1U});
    }

  private:
    const SegmentLife life_;
    std::byte* const base_;
    bool is_writable_ = false;  // begin() has taken the faults of all its frames.
    bool has_failed_ = false;
};

// Which frame of a record survived: what a carried copy says of the frame it was copied from must
// be true in the new pool too.
class Survivors {
  public:
    Survivors(uint64_t begin, const std::vector<Gap>& gaps) : begin_(begin), gaps_(gaps) {}

    // `copy` stands at `lsn`; all before it was seen already.
    void rewrite(format::CarriedPrefix& copy, uint64_t lsn) {
        // What was copied before the segments that are kept, is not read with them.
        if (copy.copied_lsn >= begin_ && !survived(copy.copied_lsn)) {
            const auto last = last_.find(copy.origin_lsn);
            copy.copied_lsn = last != last_.end()         ? last->second
                              : survived(copy.origin_lsn) ? copy.origin_lsn
                                                          : 0;
        }
        last_[copy.origin_lsn] = lsn;
    }

    // The large record at `lsn`, which was seen last, has a gap. `copy` is its prefix, if it has
    // one.
    void lose(uint64_t lsn, const std::optional<format::CarriedPrefix>& copy) {
        lost_.insert(lsn);
        if (copy) last_[copy->origin_lsn] = copy->copied_lsn;
    }

  private:
    bool survived(uint64_t lsn) const {
        if (lsn < begin_ || lost_.contains(lsn)) return false;
        return std::none_of(gaps_.begin(), gaps_.end(), [&](const Gap& gap) {
            return gap.begin.value <= lsn && lsn < gap.end.value;
        });
    }

    const uint64_t begin_;
    const std::vector<Gap>& gaps_;
    std::map<uint64_t, uint64_t> last_;  // copies, by origin
    std::set<uint64_t> lost_;
};

class StreamCopier {
  public:
    // The stream gets the segments from `first_segment` on.
    StreamCopier(const pool::Space& old, const PoolSurvey& survey, const ResolvedStream& stream,
                 const pool::Space& fresh, uint32_t first_segment)
        : old_(old),
          survey_(survey),
          stream_(stream),
          fresh_(fresh),
          first_segment_(first_segment) {
        marks_.push_back(stream.mark);
        std::ranges::sort(marks_);
    }

    Result<StreamCopy> run(const BulkRunner& runner) {
        return run_in_order(
                   runner, "copying stream '" + report_.name + "'", stream_.segments.size(),
                   [this](size_t i) { return prepare(i); },
                   [this](size_t i, const Copied& copied) { return finish(i, copied); })
            .map([this] { return report_; });
    }
    bool has_runs() const { return has_runs_; }

  private:
    struct Copied {
        Segment from;
        std::optional<Error> error;
        std::vector<Frame> left;  // For finish(). An invalid one stands for the stream's next hole.
        uint64_t records = 0;
        uint64_t payload_bytes = 0;
        bool has_runs = false;
    };

    uint64_t base_of(size_t i) const { return (stream_.first_ordinal + i) * old_.span(); }
    NewSegment target(size_t i) const {
        return {fresh_, first_segment_ + static_cast<uint32_t>(i), base_of(i)};
    }

    // Any thread runs this. A segment that is missing is one hole.
    Copied prepare(size_t i) const {
        Copied copied;
        if (!stream_.segments[i].is_missing()) {
            auto from = open_segment(old_, survey_, stream_, stream_.segments[i], base_of(i));
            if (!from) return {.from = {}, .error = std::move(from.error()), .left = {}};
            copied.from = std::move(*from);
        }
        const uint64_t end = std::min(stream_.end, base_of(i + 1));
        NewSegment to = target(i);
        to.begin(stream_.number(), i == 0, end);
        if (to.has_failed()) return {.from = {}, .error = cannot_store(), .left = {}};
        auto hole = std::ranges::lower_bound(stream_.holes, base_of(i), {}, &Hole::begin);
        for (uint64_t lsn = base_of(i) + kLineBytes;; lsn = hole++->end) {
            const bool has_hole = hole != stream_.holes.end() && hole->begin < end;
            if (const uint64_t stop = has_hole ? hole->begin : end; lsn < stop)
                copy_frames({lsn, stop}, to, copied);
            if (!has_hole) break;
            copied.left.emplace_back();
        }
        fresh_.unmap(fresh_.segments[first_segment_ + i]);
        if (copied.from.is_watched()) old_.unmap(old_.segments[copied.from.life.segment]);
        return copied;
    }

    void copy_frames(format::LsnRange range, NewSegment& to, Copied& copied) const {
        for (format::FrameCursor frame(copied.from.life, range); frame; frame.next()) {
            if (!frame->is_valid()) {
                copied.error = nothing_copied(stream_, copied.from, take_hole(copied.from, frame));
                return;
            }
            const FrameType type = frame->type();
            const Bytes payload = frame->payload();
            const bool is_data = type == FrameType::record || type == FrameType::piece;
            copied.has_runs |= type == FrameType::run || type == FrameType::piece;
            copied.records += type == FrameType::record ? 1 : 0;
            copied.payload_bytes += is_data ? payload.size() : 0;
            if (type == FrameType::run || type == FrameType::carried || type == FrameType::gap)
                copied.left.push_back(*frame);
            else
                to.store(frame->header, {&payload, is_data ? 1U : 0U});
        }
    }

    // A writer in another process may have changed the frames between their check and their copy.
    Result<bool> finish(size_t i, const Copied& copied) {
        NewSegment to = target(i);
        for (const Frame& frame : copied.left) {
            if (!frame.is_valid()) {
                fill(to, stream_.holes[next_hole_++]);
            } else if (frame.type() == FrameType::gap) {
                to.store(frame.header, {});
                report_gap(frame.lsn, frame.end(), copied.from.range_of(frame.lsn, frame.end()));
            } else {
                copy_with_prefix(to, frame);
            }
        }
        if (copied.from.was_reused() || copied.from.was_truncated())
            return fail({Errc::below_low_water,
                         "the writer of stream '" + report_.name +
                             "' reused or truncated a segment before it was copied",
                         Lsn{base_of(i)}, std::nullopt});
        if (copied.error) return fail(*copied.error);
        if (to.has_failed()) return fail(cannot_store());
        report_.records += copied.records;
        report_.payload_bytes += copied.payload_bytes;
        has_runs_ |= copied.has_runs;
        return true;
    }

    // Reading can begin at a mark, and goes on at the end of a large record, even within a gap.
    void fill(NewSegment& to, const Hole& hole) {
        for (uint64_t lsn = hole.begin, next = 0; lsn < hole.end; lsn = next) {
            next = std::min(hole.end, lsn + format::gap_bytes_max(old_.segment_bytes));
            if (const auto mark = std::ranges::upper_bound(marks_, lsn); mark != marks_.end())
                next = std::min(next, *mark);
            if (large_.contains(lsn)) next = std::min(next, large_.end);
            to.store_new(lsn, FrameType::gap, next - lsn - format::kHeaderBytes);
        }
        report_gap(hole.begin, hole.end, hole.bytes);
    }

    void report_gap(uint64_t begin, uint64_t end, ByteRange range) {
        if (large_.contains(begin)) survivors_.lose(large_.begin, large_copy_);
        if (!report_.gaps.empty()) {
            Gap& last = report_.gaps.back();
            if (last.end.value == begin && range.length_bytes != 0 &&
                last.range.offset_bytes + last.range.length_bytes == range.offset_bytes) {
                last.end = Lsn{end};
                last.range.length_bytes += range.length_bytes;
                return;
            }
        }
        report_.gaps.push_back({Lsn{begin}, Lsn{end}, range});
    }

    // The frame is a relocated record, or a run frame, which has a prefix if its record is one.
    void copy_with_prefix(NewSegment& to, const Frame& frame) {
        const bool is_run = frame.type() == FrameType::run;
        const size_t prefix_at = is_run ? sizeof(format::RunPayload) : 0;
        Bytes parts[] = {frame.payload().first(prefix_at), {}, frame.payload().subspan(prefix_at)};
        std::optional<format::CarriedPrefix> prefix;
        if (!parts[2].empty()) {
            std::memcpy(&prefix.emplace(), parts[2].data(), sizeof *prefix);
            survivors_.rewrite(*prefix, frame.lsn);
            parts[1] = std::as_bytes(std::span(&*prefix, 1));
            parts[2] = parts[2].subspan(sizeof *prefix);
        }
        to.store(frame.header, parts);
        const auto run = is_run ? format::read_run(frame.bytes) : format::RunPayload();
        if (run.record_bytes != 0) {
            large_ = {frame.lsn, run.end_lsn / kLineBytes * kLineBytes};
            large_copy_ = prefix;
        }
        report_.records += prefix || run.record_bytes != 0 ? 1 : 0;
        report_.payload_bytes += parts[2].size();
    }

    const pool::Space& old_;
    const PoolSurvey& survey_;
    const ResolvedStream& stream_;
    const pool::Space& fresh_;
    const uint32_t first_segment_;
    std::vector<uint64_t> marks_ = survey_.marks_of(stream_);
    StreamCopy report_{stream_.name(), Lsn{base_of(0)}, Lsn{stream_.end}, 0, 0, {}};
    Survivors survivors_{base_of(0), report_.gaps};
    bool has_runs_ = false;
    size_t next_hole_ = 0;
    format::LsnRange large_;  // The last large record.
    std::optional<format::CarriedPrefix> large_copy_;
};

// Rows keep their places, because a service's number is that of its row.
//
// The end of each stream is recorded as durable, as after a close. A copied frame records only its
// own LSN, which may be within a run.
void store_tables(const PoolSurvey& survey, const pool::Space& fresh, uint32_t segments) {
    format::Catalogue& to = *fresh.catalogue;
    const auto store_row = [&](auto& place, auto row) {
        row.sum = format::row_sum(fresh.id, row);
        store_value(place, row);
    };
    for (const ResolvedStream& stream : survey.streams) {
        store_row(to.streams[stream.row], stream.entry);
        store_value(to.stream_line(stream.row).durable,
                    format::register_slot(fresh.id, stream.number(), stream.end));
    }
    for (uint32_t i = 0; i < format::kServiceRows; ++i) {
        if (!pool::in_use(survey.services[i])) continue;
        store_row(to.services[i], survey.services[i]);
        store_value(to.marks[i], pool::new_register(fresh.id, Role::mark, survey.marks[i], i));
    }
    store_value(to.last_stream,
                pool::new_register(fresh.id, Role::last_stream, survey.last_stream));
    store_value(to.generation_ceiling,
                pool::new_register(fresh.id, Role::generation_ceiling, segments));
}

void store_superblocks(const pool::Space& old, const PoolSurvey& survey, const pool::Space& fresh,
                       bool has_runs) {
    format::Superblock superblock = fresh.catalogue->superblock_a;
    const format::Superblock original = format::superblock_of(*old.catalogue);
    auto& earlier = superblock.earlier_originals;
    superblock.copied_from = old.id;
    earlier.front() = original.copied_from;
    std::copy_n(original.earlier_originals.begin(), earlier.size() - 1, earlier.begin() + 1);
    // A restored pool has more than the backup's run wrote.
    if (!survey.archive) superblock.run = original.run;
    // A node may retain the record of a large checkpoint whose state it has released.
    for (const ResolvedStream& stream : survey.streams)
        has_runs |= stream.name().starts_with(format::kCheckpointStreamPrefix);
    if (has_runs) superblock.incompatible_features |= format::kRunsFeature;
    superblock.sum = format::superblock_sum(superblock);
    store_value(fresh.catalogue->superblock_a, superblock);
    store_value(fresh.catalogue->superblock_b, superblock);
}

}  // namespace

Result<void> copy_pool_into(const pool::Space& old, const PoolSurvey& survey,
                            const pool::Space& fresh, CopyReport& report,
                            const BulkRunner& runner) {
    uint32_t segments = 0;
    bool has_runs = false;
    for (const ResolvedStream& stream : survey.streams) {
        StreamCopier copier(old, survey, stream, fresh, segments);
        segments += static_cast<uint32_t>(stream.segments.size());
        CNB_CHECK(segments <= fresh.segments.size(), {"segments", segments});
        auto copied = copier.run(runner);
        if (!copied) return fail(std::move(copied.error()));
        report.streams.push_back(std::move(*copied));
        has_runs |= copier.has_runs();
    }
    if (!os::make_writable(reinterpret_cast<const std::byte*>(fresh.catalogue),
                           sizeof(format::Catalogue)))
        return fail(cannot_store());
    store_tables(survey, fresh, segments);
    store_superblocks(old, survey, fresh, has_runs);
    if (const auto archive = Archive::of_pool(old); !archive || *archive)
        report.notes.emplace_back(
            "the new pool has no archive; if it replaces the old one, give it an empty one");
    if ((format::superblock_of(*old.catalogue).incompatible_features & format::kMirrorFeature) != 0)
        report.notes.emplace_back("the new pool has no mirror");
    if (std::ranges::count(report.streams, format::kNodeStream, &StreamCopy::name) != 0)
        report.notes.emplace_back(
            "the new pool is a node's, which will open it as restored and presume no abort for "
            "earlier transactions; with etcd or with gaps, open it once as restored yourself");
    report.segments_used = segments;
    return {};
}

Result<Segment> open_segment(const pool::Space& old, const PoolSurvey& survey,
                             const ResolvedStream& stream, SegmentId id, uint64_t base_lsn) {
    if (id == kInBackup) return survey.open_in_backup(stream.number(), base_lsn);
    if (id == kInArchive) {
        const Archive& archive = survey.archive.value();
        auto segment = SegmentSource(old, &archive).in_archive(stream.number(), base_lsn);
        if (segment || segment.error().code != Errc::not_found) return segment;
        return fail(archive.missing(stream.name(), stream.number(), base_lsn));
    }
    const SegmentSource source(old);
    Segment segment = source.watched(stream.number(), id, base_lsn);
    segment.truncations_then = stream.truncations;
    if (segment.is_watched() || !survey.has_writer)
        return source.repaired(std::move(segment), stream.end);
    return fail(Errc::below_low_water,
                "stream '" + stream.name() + "' was removed while it was copied");
}

Error nothing_copied(const Damage& damage) {
    return {Errc::corrupt,
            words_of(damage) + "; nothing was copied. Salvage the pool to save its intact records",
            damage.lsn, damage.range};
}

Error nothing_copied(const ResolvedStream& stream, const Segment& segment, const Hole& hole) {
    if (!segment.archived) return nothing_copied(hole.as_damage(stream.name()));
    return segment.corrupt_in_archive(stream.name(), hole.begin, hole.verdict,
                                      "only the records before that LSN can be restored (--until)");
}

}  // namespace cinnabar::log

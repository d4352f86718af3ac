#include "log/copy_pool.hpp"

#include <algorithm>
#include <bit>
#include <cstring>
#include <map>
#include <set>

#include "base/shared_word.hpp"
#include "format/node_names.hpp"
#include "format/verdict.hpp"
#include "log/scan.hpp"
#include "medium/pmem_medium.hpp"
#include "pool/tables.hpp"

namespace cinnabar::log {

namespace {

using format::FrameHeader;
using format::FrameType;
using format::kFramesOffset;
using format::kLineBytes;
using format::SegmentLife;

// The segments of a new pool, in the order of their numbers, and stores to them. Every frame that
// is written here testifies its own LSN: no name shows the new pool before all of it is durable.
class FreshPool {
  public:
    explicit FreshPool(const pool::Space& space) : space_(space) {}

    const pool::Space& space() const { return space_; }
    uint32_t segments_used() const { return used_; }
    uint64_t greatest_generation() const { return generation_; }
    bool has_runs() const { return has_runs_; }

    SegmentLife take_segment(uint64_t base_lsn) {
        CNB_CHECK(used_ < space_.segments.size(), {"segments", space_.segments.size()});
        const uint32_t segment = used_++;
        generation_ = format::next_generation(generation_);
        const format::SegmentHeader header =
            format::segment_header(space_.id, segment, generation_);
        for (const size_t offset : format::kHeaderOffset)
            store(space_.segments[segment] + offset, header);
        return life_of(space_, segment, generation_, base_lsn);
    }

    void store_frame(const SegmentLife& life, FrameHeader header, std::span<const Bytes> parts) {
        header.generation = static_cast<uint32_t>(life.generation);
        header.checksum = 0;
        header.distance_lines = 0;
        has_runs_ |= header.type() == FrameType::run || header.type() == FrameType::piece;
        std::byte* to = space_.segments[life.segment] + life.offset_of(header.lsn);
        medium_.store_frame(Site::none, to, std::bit_cast<FrameWords>(header), parts, life.seed,
                            StoreKind::cached);
    }

    void erase() {
        for (; used_ > 0; --used_)
            medium_.zero(Site::none, space_.segments[used_ - 1], space_.segment_bytes);
    }

    template <class T>
    void store(void* to, const T& value) {
        medium_.copy(Site::none, static_cast<std::byte*>(to),
                     reinterpret_cast<const std::byte*>(&value), sizeof value);
    }

    void store_register(format::RegisterLine& line, format::RegisterRole role, uint32_t row,
                        uint64_t value) {
        format::RegisterLine fresh;
        fresh.slot[0] = format::register_slot(space_.id, format::register_key(role, row), value);
        store(&line, fresh);
    }

  private:
    const pool::Space& space_;
    medium::PmemMedium medium_{Domain::page};  // stores only
    uint32_t used_ = 0;
    uint64_t generation_ = 0;
    bool has_runs_ = false;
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
    StreamCopier(const pool::Space& old, const PoolSurvey& survey, const StreamSurvey& stream,
                 std::vector<uint64_t> marks, FreshPool& fresh)
        : old_(old),
          survey_(survey),
          stream_(stream),
          marks_(std::move(marks)),
          fresh_(fresh),
          span_(format::frame_space(old.segment_bytes)),
          survivors_(stream.first_ordinal * span_, report_.gaps) {
        std::sort(marks_.begin(), marks_.end());
        report_.name = pool::name_in(stream.entry);
        report_.begin = Lsn{stream.first_ordinal * span_};
        report_.end = Lsn{stream.end};
    }

    Result<StreamCopy> run() {
        for (size_t i = 0; i < stream_.segments.size(); ++i) {
            const auto done = copy_segment(i);
            if (has_changed(i))
                return fail({Errc::below_low_water,
                             "the writer of stream '" + report_.name +
                                 "' reused or truncated a segment before it was copied",
                             Lsn{(stream_.first_ordinal + i) * span_}, std::nullopt});
            if (!done) return fail(done.error());
        }
        return std::move(report_);
    }

  private:
    // A writer in another process may have changed the frames between their check and their copy.
    bool has_changed(size_t i) const {
        const auto& from = stream_.segments[i];
        if (from && from->segment == format::kNoSegment) return false;
        return (from && !is_current(life_of(old_, from->segment, from->generation, 0))) ||
               load_shared(old_.catalogue->stream_line(stream_.row).truncations) !=
                   stream_.truncations;
    }

    Result<void> copy_segment(size_t i) {
        const uint64_t base_lsn = (stream_.first_ordinal + i) * span_;
        const SegmentLife to = fresh_.take_segment(base_lsn);
        store_link(to);
        previous_ = to;
        // A missing segment is one hole.
        const auto from =
            stream_.segments[i] ? open_source(old_, survey_, stream_, i) : SourceSegment();
        if (!from) return fail(from.error());
        const uint64_t end = std::min(stream_.end, to.end_lsn());
        for (uint64_t lsn = base_lsn + kLineBytes; lsn < end;) {
            if (next_hole_ < stream_.holes.size() && stream_.holes[next_hole_].begin == lsn) {
                const Hole& hole = stream_.holes[next_hole_++];
                fill(to, hole);
                lsn = hole.end;
                continue;
            }
            auto copied = copy_frame(*from, to, lsn);
            if (!copied) return fail(std::move(copied.error()));
            lsn += *copied;
        }
        return {};
    }

    void store_link(const SegmentLife& to) {
        format::LinkPayload link;
        link.stream = stream_.entry.stream;
        link.predecessor_end_lsn = to.base_lsn;
        if (previous_) {
            link.predecessor_segment = previous_->segment;
            link.predecessor_generation = previous_->generation;
        }
        const Bytes payload = std::as_bytes(std::span(&link, 1));
        store(to, to.base_lsn, FrameType::link, sizeof link, {&payload, 1});
    }

    void store(const SegmentLife& to, uint64_t lsn, FrameType type, uint64_t payload_bytes,
               std::span<const Bytes> parts) {
        FrameHeader header;
        header.length_and_flags =
            format::length_and_flags(type, true, static_cast<uint32_t>(payload_bytes));
        header.lsn = lsn;
        fresh_.store_frame(to, header, parts);
    }

    // A mark leads to a position where reading can begin, also within a gap. So does the end
    // of a large record.
    void fill(const SegmentLife& to, const Hole& hole) {
        const uint64_t greatest = format::gap_bytes_max(old_.segment_bytes);
        for (uint64_t lsn = hole.begin; lsn < hole.end;) {
            uint64_t next = std::min(hole.end, lsn + greatest);
            if (const auto mark = std::upper_bound(marks_.begin(), marks_.end(), lsn);
                mark != marks_.end())
                next = std::min(next, *mark);
            if (large_.contains(lsn)) next = std::min(next, large_.end);
            store(to, lsn, FrameType::gap, next - lsn - format::kHeaderBytes, {});
            lsn = next;
        }
        report_gap(hole.begin, hole.end, hole.range);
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

    // Returns the bytes it takes.
    Result<uint64_t> copy_frame(const SourceSegment& from, const SegmentLife& to, uint64_t lsn) {
        const SegmentLife& life = from.life;
        const uint64_t offset = life.offset_of(lsn);
        const auto found = from.frame_at(stream_, lsn);
        if (!found) return fail(found.error());
        const format::Seen& seen = *found;
        const std::byte* payload = life.base + offset + format::kHeaderBytes;
        const uint64_t bytes = seen.header.payload_bytes();
        switch (seen.header.type()) {
            case FrameType::record: ++report_.records; [[fallthrough]];
            case FrameType::piece: copy_payload(to, seen.header, {payload, bytes}); break;
            case FrameType::carried: copy_carried(to, seen.header, {payload, bytes}, 0); break;
            case FrameType::run:
                copy_run(to, seen.header, {payload, bytes}, format::read_run(life, offset));
                break;
            case FrameType::gap:
                report_gap(lsn, lsn + seen.frame_bytes,
                           {from.file_offset + offset, seen.frame_bytes});
                [[fallthrough]];
            default: fresh_.store_frame(to, seen.header, {});
        }
        return seen.frame_bytes;
    }

    void copy_payload(const SegmentLife& to, const FrameHeader& header, Bytes payload) {
        report_.payload_bytes += payload.size();
        fresh_.store_frame(to, header, {&payload, 1});
    }

    void copy_run(const SegmentLife& to, const FrameHeader& header, Bytes payload,
                  const format::RunPayload& run) {
        if (run.record_bytes != 0) {
            large_ = {header.lsn, run.end_lsn / kLineBytes * kLineBytes};
            large_copy_.reset();
        }
        if (payload.size() > sizeof run) {
            large_copy_ = copy_carried(to, header, payload, sizeof run);
            return;
        }
        report_.records += run.record_bytes != 0 ? 1 : 0;
        fresh_.store_frame(to, header, {&payload, 1});
    }

    format::CarriedPrefix copy_carried(const SegmentLife& to, const FrameHeader& header,
                                       Bytes payload, size_t prefix_at) {
        format::CarriedPrefix prefix;
        std::memcpy(&prefix, payload.data() + prefix_at, sizeof prefix);
        survivors_.rewrite(prefix, header.lsn);
        const Bytes parts[] = {payload.first(prefix_at), std::as_bytes(std::span(&prefix, 1)),
                               payload.subspan(prefix_at + sizeof prefix)};
        ++report_.records;
        report_.payload_bytes += parts[2].size();
        fresh_.store_frame(to, header, parts);
        return prefix;
    }

    const pool::Space& old_;
    const PoolSurvey& survey_;
    const StreamSurvey& stream_;
    std::vector<uint64_t> marks_;
    FreshPool& fresh_;
    const uint64_t span_;
    StreamCopy report_;
    Survivors survivors_;
    std::optional<SegmentLife> previous_;
    size_t next_hole_ = 0;
    format::LsnRange large_;  // The last large record.
    std::optional<format::CarriedPrefix> large_copy_;
};

// Rows keep their places: a service's number is that of its row.
void store_tables(const PoolSurvey& survey, FreshPool& fresh) {
    format::Catalogue& to = *fresh.space().catalogue;
    for (const StreamSurvey& stream : survey.streams) {
        format::StreamRow row = stream.entry;
        row.sum = format::row_sum(fresh.space().id, row);
        fresh.store(&to.streams[stream.row], row);
    }
    for (uint32_t i = 0; i < format::kServiceRows; ++i) {
        format::ServiceRow row = survey.services[i];
        if (row.stream == 0) continue;
        row.sum = format::row_sum(fresh.space().id, row);
        fresh.store(&to.services[i], row);
        fresh.store_register(to.marks[i], format::RegisterRole::mark, i, survey.marks[i]);
    }
    fresh.store_register(to.last_stream, format::RegisterRole::last_stream, 0, survey.last_stream);
    fresh.store_register(to.generation_ceiling, format::RegisterRole::generation_ceiling, 0,
                         fresh.greatest_generation());
}

// A node may retain the record of a large checkpoint whose state it has released.
bool needs_runs_feature(const PoolSurvey& survey, const FreshPool& fresh) {
    return fresh.has_runs() || std::ranges::any_of(survey.streams, [](const StreamSurvey& stream) {
               return pool::name_in(stream.entry).starts_with(format::kCheckpointStreamPrefix);
           });
}

void store_superblocks(const pool::Space& old, const PoolSurvey& survey, FreshPool& fresh) {
    format::Catalogue& to = *fresh.space().catalogue;
    format::Superblock superblock = to.superblock_a;
    superblock.copied_from = old.id;
    // A restored pool has more than the backup's run wrote.
    if (!survey.archive) superblock.run = format::superblock_of(*old.catalogue).run;
    if (needs_runs_feature(survey, fresh)) superblock.incompatible_features |= format::kRunsFeature;
    superblock.sum = format::superblock_sum(superblock);
    fresh.store(&to.superblock_a, superblock);
    fresh.store(&to.superblock_b, superblock);
}

// A copied frame records its own LSN as durable, which may be within a run. Recovery must not begin
// there, so the end of each stream is recorded too. So it is where no close frame can follow the
// last record.
void record_ends(const PoolSurvey& survey, FreshPool& fresh) {
    format::Catalogue& to = *fresh.space().catalogue;
    for (const StreamSurvey& stream : survey.streams)
        fresh.store(&to.stream_line(stream.row).durable,
                    format::register_slot(fresh.space().id, stream.entry.stream, stream.end));
}

std::vector<uint64_t> marks_of(const PoolSurvey& survey, const StreamSurvey& stream) {
    std::vector<uint64_t> marks = {stream.mark};
    for (uint32_t i = 0; i < format::kServiceRows; ++i)
        if (survey.services[i].stream == stream.entry.stream) marks.push_back(survey.marks[i]);
    return marks;
}

}  // namespace

Result<void> copy_pool_into(const pool::Space& old, const PoolSurvey& survey,
                            const pool::Space& fresh_space, CopyReport& report) {
    FreshPool fresh(fresh_space);
    for (const StreamSurvey& stream : survey.streams) {
        auto copied = StreamCopier(old, survey, stream, marks_of(survey, stream), fresh).run();
        if (!copied) {
            fresh.erase();
            return fail(std::move(copied.error()));
        }
        report.streams.push_back(std::move(*copied));
    }
    store_tables(survey, fresh);
    store_superblocks(old, survey, fresh);
    if (fresh.has_runs() || survey.has_writer || survey.archive) record_ends(survey, fresh);
    if (const auto archive = Archive::of_pool(old); !archive || *archive)
        report.notes.emplace_back(
            "the new pool has no archive; if it replaces the old one, give it an empty one");
    if ((format::superblock_of(*old.catalogue).incompatible_features & format::kMirrorFeature) != 0)
        report.notes.emplace_back("the new pool has no mirror");
    if (std::ranges::count(report.streams, format::kNodeStream, &StreamCopy::name) != 0)
        report.notes.emplace_back(
            "the new pool is a node's, which will open it as restored and presume no abort for "
            "earlier transactions; with etcd or with gaps, open it once as restored yourself");
    report.segments_used = fresh.segments_used();
    return {};
}

}  // namespace cinnabar::log

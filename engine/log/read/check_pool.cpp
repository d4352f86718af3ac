#include "log/read/check_pool.hpp"

#include <set>
#include <thread>

#include "log/parallel.hpp"
#include "log/read/resolve_stream.hpp"

namespace cinnabar::log {

namespace {

struct CheckedSegment {
    ReadableStream* stream = nullptr;
    uint64_t base_lsn = 0;
    uint64_t end = 0;            // Of the stream's published frames.
    uint64_t known_durable = 0;  // After a crash, a mirror may lack the later frames.
};

struct Findings {
    std::vector<format::SegmentLife> segments;  // Those that were checked.
    std::vector<Damage> in_both_files;
    std::vector<Damage> in_one_file;

    bool add(const Findings& more) {
        std::ranges::copy(more.segments, std::back_inserter(segments));
        std::ranges::copy(more.in_both_files, std::back_inserter(in_both_files));
        std::ranges::copy(more.in_one_file, std::back_inserter(in_one_file));
        return true;
    }
};

// A link or an unreadable page is found both as metadata and as frames.
void replace_findings(const Damage& one, std::vector<Damage>& damage) {
    std::erase_if(damage, [&](const Damage& other) {
        return other.stream.empty() && other.in_mirror == one.in_mirror &&
               (!other.repairable || !one.stream.empty()) &&
               other.range.offset_bytes < one.range.offset_bytes + one.range.length_bytes &&
               one.range.offset_bytes < other.range.offset_bytes + other.range.length_bytes;
    });
    damage.push_back(one);
}

// The space of the pool's own file, without what a read-only open has taken from the mirror.
pool::Space uncorrected(pool::Space space) {
    if (space.uncorrected == nullptr) return space;
    auto* const file = const_cast<std::byte*>(space.uncorrected);
    for (std::byte*& segment : space.segments) segment = file + space.offset_of(segment);
    space.catalogue = reinterpret_cast<format::Catalogue*>(file + space.offset_of(space.catalogue));
    space.base = file;
    return space;
}

// A segment that a writer releases first is left out.
Result<Findings> check_segment(const CheckedPool& pool, const pool::Space& space,
                               const pool::Space& files, const CheckedSegment& checked) {
    const std::string& name = checked.stream->name();
    Findings found;
    auto segment = checked.stream->pin(checked.base_lsn);
    if (!segment) {
        const Errc code = segment.error().code;
        if (code == Errc::failed || code == Errc::forked) return fail(std::move(segment.error()));
        // Without a writer, the open has reported a missing segment.
        if (code == Errc::corrupt && pool.has_outside_writer())
            found.in_both_files.push_back(Hole{{checked.base_lsn}}.as_damage(name));
        return found;
    }
    format::SegmentLife& life = segment->life;
    if (!segment->is_watched())
        life.unreadable = space.unreadable_in(life.base, life.segment_bytes);
    const Segment repaired = SegmentSource(space).repaired(*segment, checked.end);
    for (const Hole& hole : summarize(repaired, {0, checked.end}).holes)
        found.in_both_files.push_back(hole.as_damage(name));
    if (files.mirror != nullptr) {
        const uint64_t end =
            pool::was_closed(files) ? checked.end : std::min(checked.end, checked.known_durable);
        const auto first = pool::compare_frames(files, life, name, end);
        if (!first.empty())
            for (const pool::Difference& one : pool::compare_frames(files, life, name, end))
                if (std::ranges::count(first, one) != 0)
                    found.in_one_file.push_back(damage_of(one));
    }
    if (segment->was_truncated()) return check_segment(pool, space, files, checked);
    found.segments.push_back(life);
    if (segment->is_watched()) space.unmap(life.base);
    return segment->was_reused() ? Findings() : found;
}

std::vector<Damage> check_catalogue(const pool::Space& space) {
    std::vector<Damage> damage;
    const auto report = [&](const char* verdict, const void* at, uint64_t bytes) {
        damage.push_back({"", verdict, {}, {space.offset_of(at), bytes}});
    };
    const format::Catalogue& catalogue = *space.catalogue;
    for (const Bytes& lost : space.unreadable_in(&catalogue, sizeof catalogue))
        report("corrupt_unreadable", lost.data(), lost.size());
    if (!damage.empty()) return damage;
    for (const format::Superblock* copy : {&catalogue.superblock_a, &catalogue.superblock_b})
        if (copy->sum != format::superblock_sum(*copy))
            report("corrupt_superblock_copy", copy, sizeof *copy);
    if ((format::superblock_of(catalogue).incompatible_features & format::kArchiveFeature) != 0)
        for (const format::ArchiveRow* row : {&catalogue.archive_a, &catalogue.archive_b})
            if (row->sum != format::row_sum(space.id, *row))
                report("corrupt_row", row, sizeof *row);
    for (const pool::TableFault& fault : pool::table_faults(space))
        damage.push_back({"", fault.verdict, {}, fault.range});
    return damage;
}

// A segment that no stream uses may be between the stores of its two header copies.
std::vector<Damage> check_metadata(const pool::Space& space,
                                   const std::vector<format::SegmentLife>& in_use) {
    std::vector<Damage> damage = check_catalogue(space);
    std::map<uint32_t, uint64_t> generations;
    for (const format::SegmentLife& life : in_use) generations[life.segment] = life.generation;
    for (uint32_t i = 0; i < space.segments.size(); ++i) {
        const SegmentHead head = read_header(space, i);
        const ByteRange headers{space.offset_of(space.segments[i]), format::kFramesOffset};
        if (const auto found = damage_in_header(space, head))
            damage.push_back(*found);
        else if (head.header.one_copy && generations.contains(i) &&
                 generations[i] >= head.header.generation)
            damage.push_back({"", "one_header_copy", {}, headers});
    }
    return damage;
}

std::vector<Damage> metadata_of_one_file(const pool::Space& files) {
    std::vector<Damage> found;
    if (files.mirror == nullptr) return found;
    for (const pool::Difference& one : pool::compare_copies(files, pool::Scope::metadata))
        if (pool::was_closed(files) || one.verdict != pool::kOutdated)
            found.push_back(damage_of(one));
    return found;
}

}  // namespace

Result<std::vector<Damage>> check_pool(const CheckedPool& pool, const BulkRunner& runner) {
    std::vector<CheckedSegment> segments;
    for (ReadableStream* const stream : pool.streams) {
        const uint64_t mark = stream->low_water(), end = stream->published();
        // Corruption in a full last segment can end the log below a mark at that segment's end.
        const format::LsnRange ordinals =
            retained_ordinals(mark > end ? mark - 1 : mark, end, stream->span());
        for (uint64_t ordinal = ordinals.begin; ordinal < ordinals.end; ++ordinal)
            segments.push_back({stream, ordinal * stream->span(), end, stream->known_durable()});
    }
    // The space is taken after the ends, because the pool may grow.
    const pool::Space space = pool.space(), files = uncorrected(space);
    Findings all;
    const auto done = run_in_order(
        runner, "checking", segments.size(),
        [&](size_t i) { return check_segment(pool, space, files, segments[i]); },
        [&](size_t, const Result<Findings>& found) {
            return found.map([&](const Findings& more) { return all.add(more); });
        });
    if (!done) return fail(done.error());
    std::vector<Damage> damage;
    pool.hold_metadata([&] { damage = check_metadata(space, all.segments); });
    if (!damage.empty() && pool.has_outside_writer())
        damage = lasting_findings([&] { return check_metadata(space, all.segments); });
    for (const Damage& one : lasting_findings([&] { return metadata_of_one_file(files); }))
        replace_findings(one, damage);
    for (const Damage& one : all.in_one_file) replace_findings(one, damage);
    std::ranges::move(all.in_both_files, std::back_inserter(damage));
    return damage;
}

std::optional<Damage> damage_in_header(const pool::Space& space, const SegmentHead& head) {
    if (!head.unreadable && head.header.state != format::HeaderState::corrupt) return std::nullopt;
    return Damage{"",
                  head.unreadable ? "corrupt_unreadable" : "corrupt_segment_header",
                  {},
                  {space.offset_of(space.segments[head.segment]), format::kFramesOffset}};
}

Damage damage_of(const pool::Difference& difference) {
    return {difference.stream, std::string(difference.verdict),        difference.lsn,
            difference.range,  difference.wrong == pool::Side::mirror, true};
}

std::vector<Damage> lasting_findings(const std::function<std::vector<Damage>()>& look) {
    constexpr std::chrono::milliseconds kSettlingTime{20};
    constexpr int kLooks = 5;
    std::vector<Damage> damage = look();
    for (int looks = 1; looks < kLooks && !damage.empty(); ++looks) {
        std::this_thread::sleep_for(kSettlingTime);
        const std::vector<Damage> again = look();
        std::erase_if(damage, [&](const Damage& one) {
            return std::ranges::find(again, one) == again.end();
        });
    }
    return damage;
}

}  // namespace cinnabar::log

#include "log/recovery/scan.hpp"

#include "log/parallel.hpp"
#include "log/read/check_pool.hpp"
#include "log/recovery/header_pages.hpp"

namespace cinnabar::log {

namespace {

void read_heads(const pool::Space& space, const ParallelFor& parallel_for, PoolScan& scan) {
    const size_t count = space.segments.size();
    scan.heads.resize(count);
    HeaderPages pages(space, scan.heads);
    constexpr uint64_t kGroupBytes = uint64_t{4} << 20;
    const size_t group = std::max<size_t>(kGroupBytes / space.segment_bytes, 16);
    parallel_for((count + group - 1) / group, [&](size_t n) {
        const size_t end = std::min((n + 1) * group, count);
        for (size_t i = n * group; i < end && space.read_ahead != nullptr; ++i)
            space.read_ahead(space.segments[i], format::kFramesOffset + format::kLineBytes);
        for (size_t i = n * group; i < end; ++i)
            scan.heads[i] = with_unlinked_frames(space, read_head(space, static_cast<uint32_t>(i)));
        pages.unmap(n * group, end);
    });
    for (const SegmentHead& head : scan.heads) {
        if (const auto damage = damage_in_header(space, head)) scan.damage.push_back(*damage);
        const uint64_t link = space.offset_of(space.segments[head.segment]) + format::kFramesOffset;
        if (head.frames_unlinked)
            scan.damage.push_back({"", "corrupt_link", {}, {link, format::kLineBytes}});
    }
}

// Where the unbroken end of a chain begins. Without the low-water mark, everything before a missing
// link has to be taken as released.
uint64_t first_of_unbroken_end(const Chain& chain) {
    auto at = chain.rbegin();
    for (auto before = std::next(at); before != chain.rend() && before->first + 1 == at->first &&
                                      at->second.follows(before->second);)
        at = before++;
    return at->first;
}

// If any service's row or mark is corrupt, a stream without a valid mark may have lost its own.
uint64_t mark_of(const pool::Space& space, const format::StreamRow& entry, const Chain& chain) {
    std::optional<uint64_t> lowest;
    bool is_complete = true;
    for (uint32_t row = 0; row < format::kServiceRows; ++row) {
        const uint32_t stream = space.catalogue->services[row].stream;
        const bool verifies = pool::service_row_verifies(space, row);
        is_complete &= verifies;
        if (!verifies || stream == 0) continue;
        const std::optional<uint64_t> mark = pool::mark_of(space, row);
        is_complete &= mark.has_value();
        if (mark && stream == entry.stream) lowest = std::min(lowest.value_or(*mark), *mark);
    }
    return lowest.value_or(is_complete || chain.empty()
                               ? entry.kept_from
                               : first_of_unbroken_end(chain) * space.span());
}

}  // namespace

PoolScan scan_pool(const pool::Space& space, const ParallelFor& parallel_for, bool keeps_torn_runs,
                   const std::map<uint32_t, uint64_t>& known_durable) {
    PoolScan scan;
    read_heads(space, parallel_for, scan);
    scan.ceiling = pool::ceiling_of(space).value_or(0);
    for (const pool::TableFault& fault : pool::table_faults(space))
        if (fault.affects_recovery) scan.damage.push_back({"", fault.verdict, {}, fault.range});

    std::map<uint32_t, Chain> chains = chains_of(scan.heads, space.span());
    std::vector<StreamFacts> streams;
    for (uint32_t row = 0; row < format::kStreamRows; ++row) {
        const format::StreamRow& entry = space.catalogue->streams[row];
        if (!pool::in_use(entry) || !pool::stream_row_verifies(space, row)) continue;
        const Chain& chain = chains[entry.stream];
        streams.push_back({stored_stream(space, row, entry, mark_of(space, entry, chain)), chain,
                           space.span(), space.segments.size(), keeps_torn_runs});
        if (const auto known = known_durable.find(entry.stream); known != known_durable.end()) {
            StreamFacts& facts = streams.back();
            facts.verified_to = known->second;
            facts.stored.durable_lsn = std::max(facts.stored.durable_lsn, known->second);
        }
    }
    scan.streams =
        *resolve_streams(space, std::move(streams), Policy::recover, runner_on(parallel_for));

    std::vector<bool> is_needed(space.segments.size());
    for (const ResolvedStream& stream : scan.streams) {
        for (const Hole& hole : stream.holes) scan.damage.push_back(hole.as_damage(stream.name()));
        for (const SegmentId& id : stream.segments) is_needed[id.segment] = true;
        for (const SegmentId& id : stream.dead) is_needed[id.segment] = true;
    }
    for (uint32_t i = 0; i < is_needed.size(); ++i)
        if (!is_needed[i]) scan.free.push_back(i);
    return scan;
}

StreamReport report_of(const ResolvedStream& stream, uint64_t span) {
    StreamReport report;
    report.name = stream.name();
    report.segments = static_cast<uint32_t>(stream.segments.size());
    report.begin = Lsn{stream.first_ordinal * span};
    report.low_water = Lsn{stream.mark};
    report.testified = Lsn{stream.durable_lsn};
    report.end = Lsn{stream.end};
    return report;
}

void report_scan(const PoolScan& scan, const pool::Space& space, OpenReport& report) {
    report.damage = scan.damage;
    for (const SegmentHead& head : scan.heads)
        if (head.linked && head.header.one_copy)
            report.notes.push_back("segment " + std::to_string(head.segment) +
                                   ": one of its two header copies is corrupt");
    for (const ResolvedStream& stream : scan.streams) {
        StreamReport& about = report.streams.emplace_back(report_of(stream, space.span()));
        about.end_verdict = stream.end_verdict == format::Verdict::valid
                                ? "end of segment"
                                : name_of(stream.end_verdict);
        about.frames_verified = stream.frames_verified;
        about.bytes_verified = stream.end - std::min(stream.end, stream.verified_from);
    }
}

}  // namespace cinnabar::log

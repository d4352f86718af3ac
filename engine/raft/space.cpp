#include "raft/space.hpp"

#include <algorithm>

namespace cinnabar::raft {

namespace {

constexpr uint64_t kReserveSegments = 3;
// The oldest and the newest segment are partly used, and a batch may begin a further one.
constexpr uint64_t kPartialSegments = 3;
constexpr size_t kHoldersNamed = 3;

}  // namespace

// The pool may be growing by itself. Log::grow waits for that, and may then find it large enough.
Result<bool> grow_until(Log& log, uint64_t bytes, const std::function<bool()>& is_enough) {
    while (!is_enough()) {
        const uint64_t before = log.pool_bytes();
        const uint64_t step = std::max({bytes, before / 4, 2 * log.segment_bytes()});
        const uint64_t wanted = std::max(before, std::min(before + step, log.max_pool_bytes()));
        if (auto grown = log.max_pool_bytes() == 0 ? Result<void>() : log.grow(wanted);
            !grown && log.pool_bytes() <= wanted)
            return fail(std::move(grown.error()));
        if (log.pool_bytes() == before) return is_enough();
    }
    return true;
}

Result<SegmentsWanted> admit(Log& log, const Index& index, const Batch& batch,
                             std::span<const Bytes> records) {
    const uint64_t segment = log.segment_bytes();
    uint64_t bytes = 0, longest = index.record_bytes_max();
    for (const Bytes record : records) {
        bytes += charge_for(record.size());
        longest = std::max<uint64_t>(longest, record.size());
    }
    const uint64_t reserve = kReserveSegments + 2 * longest / segment;
    // New groups and values may go beyond the limit for entries, so that a member can still vote.
    // So may the entries that this batch discards, which stay live until it is written.
    const uint64_t live = index.live_bytes() + batch.added_bytes();
    const uint64_t for_entries = batch.has_entries() ? 2 * (live - batch.discarded_bytes()) : 0;
    const uint64_t needed =
        (reserve + kPartialSegments) * segment + std::max(for_entries, 7 * live / 4);
    if (const uint64_t present = log.segments_total() * segment;
        batch.added_bytes() != 0 && present < needed) {
        const Result<bool> has_grown = grow_until(
            log, needed - present, [&] { return log.segments_total() * segment >= needed; });
        if (!has_grown) return fail(has_grown.error());
        if (!*has_grown) return full(log, index);
    }
    // A quarter is kept free, because a pool grows by itself when less than a fifth is.
    return SegmentsWanted{4 * bytes / 3 / segment + 1, reserve, log.segments_total() / 4U};
}

uint64_t live_bytes_max(const Log& log) {
    const uint64_t present = log.pool_bytes();
    const uint64_t growth = std::max(present, log.max_pool_bytes()) - present;
    const uint64_t segments = log.segments_total() + growth / log.segment_bytes();
    const uint64_t for_entries = segments - std::min(segments, kReserveSegments + kPartialSegments);
    return for_entries * log.segment_bytes() / 2;
}

// A release takes a sync, so it waits for several segments. A segment that is still well filled is
// relocated only if it holds back much more than the live bytes.
std::optional<Lsn> worth_releasing(const Log& log, const Stream& stream, const Index& index) {
    constexpr uint64_t kSegmentsMin = 4, kSparseShare = 8, kAmplificationMax = 4,
                       kReadSegmentsMax = 64;
    const uint64_t span = index.span(), begin = stream.low_water().value;
    const uint64_t newest = (stream.appended().value - 1) / span * span;
    if (newest < begin + kSegmentsMin * span) return {};
    const bool is_bloated =
        newest - begin >= kAmplificationMax * index.live_bytes() + kSegmentsMin * span;
    const auto& live = index.live_bytes_by_segment();
    auto kept = live.begin();
    for (uint64_t read = 0, bytes = 0; kept != live.end() && read < kReadSegmentsMax;
         ++kept, ++read) {
        bytes += kept->second;
        if (is_bloated ? read != 0 && bytes > span / 2 : bytes > span / kSparseShare) break;
    }
    const uint64_t end = kept == live.end() ? newest : std::min(kept->first.value, newest);
    if (!is_bloated && end < begin + kSegmentsMin * span) return {};
    // The archive copies what is released.
    return log.archive().empty() ? Lsn{end} : stream.oldest_end();
}

tl::unexpected<Error> full(const Log& log, const Index& index) {
    std::vector<RaftGroup> groups = index.summaries();
    std::ranges::stable_sort(groups, std::greater(), &RaftGroup::live_bytes);
    std::string text = "the Raft log is full: its pool of " + size_text(log.pool_bytes()) +
                       " has no room for this batch beside " + std::to_string(index.live_bytes()) +
                       " live bytes";
    for (const RaftGroup& one : std::span(groups).first(std::min(kHoldersNamed, groups.size())))
        text += "; group " + std::to_string(one.group) + " holds " +
                std::to_string(one.live_bytes) + " (entries " + std::to_string(one.first_index) +
                " to " + std::to_string(one.last_index) + ")";
    return fail(Errc::full, text + "; compact after a snapshot, or grow the pool (cinnabar grow)");
}

}  // namespace cinnabar::raft

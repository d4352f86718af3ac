#include "node/log/relocation.hpp"

#include <algorithm>
#include <numeric>
#include <vector>

namespace cinnabar::node {

namespace {

Result<std::vector<Lsn>> locate_all(const Stream& stream, std::span<const Lsn> origins) {
    std::vector<Lsn> locations;
    for (const Lsn origin : origins) {
        const auto location = stream.locate(origin);
        if (!location) return fail(location.error());
        locations.push_back(*location);
    }
    return locations;
}

}  // namespace

bool has_space_for_copies(const NodePool& pool, uint64_t bytes) {
    const Log& log = pool.log();
    const uint32_t free = log.segments_free();
    const uint64_t unreserved = free - std::min(free, log.segments_kept_back());
    return bytes <= unreserved * log.segment_bytes() / 2;
}

Lsn middle_of(const Stream& stream) {
    return {std::midpoint(stream.low_water().value, stream.appended().value)};
}

Result<Lsn> lowest_location(const Stream& stream, std::span<const Lsn> origins) {
    if (origins.empty()) return kNoLsn;
    return locate_all(stream, origins).map([](const auto& all) { return std::ranges::min(all); });
}

Result<Lsn> relocate(NodePool& pool, std::span<const Lsn> origins, uint64_t bytes, Lsn release_to) {
    const bool is_full = !has_space_for_copies(pool, bytes);
    if (is_full && bytes > pool.log().segment_bytes() / 2)
        return fail(Errc::full, "no space to relocate live records");
    if (origins.empty()) return kNoLsn;
    std::vector<Lsn> in_order(origins.begin(), origins.end());
    std::ranges::sort(in_order);
    Stream& stream = pool.stream();
    for (;;) {
        const auto locations = locate_all(stream, in_order);
        if (!locations) return fail(locations.error());
        if (is_full && std::ranges::min(*locations) >= stream.oldest_end())
            return fail(Errc::full, "relocating live records would free no space");
        const auto copies = stream.carry_forward(*locations, release_to);
        if (copies) return std::ranges::min(*copies);
        // Another participant may have released the log under a record. Then it has a newer copy.
        if (copies.error().code != Errc::below_low_water) return fail(copies.error());
    }
}

Result<Lsn> relocate_independent(NodePool& pool, std::span<const LiveRecord> records) {
    const Stream& stream = pool.stream();
    const Lsn middle = middle_of(stream);
    const Lsn oldest_end = stream.oldest_end();
    std::vector<Lsn> older, oldest;
    uint64_t all_bytes = 0, oldest_bytes = 0;
    Lsn lowest = kNoLsn, lowest_after_oldest = kNoLsn, lowest_recent = kNoLsn;
    for (const LiveRecord& record : records) {
        auto location = stream.locate(record.origin);
        // An earlier incarnation released this record, and had no space to log that it is dead.
        if (!location && location.error().code == Errc::below_low_water) continue;
        if (!location) return location;
        // A recent record stays where it is, so it is neither read nor forced.
        if (record.origin >= middle)
            lowest_recent = std::min(lowest_recent, record.origin);
        else
            older.push_back(record.origin);
        all_bytes += copy_bytes(record.payload_bytes);
        lowest = std::min(lowest, *location);
        if (*location >= oldest_end) {
            lowest_after_oldest = std::min(lowest_after_oldest, *location);
        } else {
            oldest.push_back(record.origin);
            oldest_bytes += copy_bytes(record.payload_bytes);
        }
    }
    if (has_space_for_copies(pool, all_bytes))
        return relocate(pool, older, all_bytes, middle).map([&](Lsn moved) {
            return std::min(moved, lowest_recent);
        });
    const auto copies = relocate(pool, oldest, oldest_bytes, oldest_end);
    if (!copies) return copies.error().code == Errc::full ? lowest : copies;
    return std::min(lowest_after_oldest, *copies);
}

}  // namespace cinnabar::node

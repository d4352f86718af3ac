#include "log/check_pool.hpp"

#include <algorithm>
#include <chrono>
#include <set>
#include <span>
#include <thread>

#include "format/codec.hpp"
#include "log/scan.hpp"
#include "pool/tables.hpp"

namespace cinnabar::log {

namespace {

using format::Verdict;

void report(const pool::Space& space, std::vector<Damage>& damage, const std::string& stream,
            std::string_view verdict, std::optional<Lsn> lsn, const void* at, uint64_t bytes) {
    damage.push_back({stream, std::string(verdict), lsn, {space.offset_of(at), bytes}});
}

void check_registers(const pool::Space& space, std::vector<Damage>& damage) {
    const format::Catalogue& catalogue = *space.catalogue;
    const auto verify = [&](uint32_t key, const format::RegisterLine& line) {
        if (!format::read_register(space.id, key, line))
            report(space, damage, "", "corrupt_register", std::nullopt, &line, sizeof line);
    };
    verify(format::register_key(format::RegisterRole::generation_ceiling),
           catalogue.generation_ceiling);
    verify(format::register_key(format::RegisterRole::last_stream), catalogue.last_stream);
    for (uint32_t row = 0; row < format::kServiceRows; ++row)
        if (catalogue.services[row].stream != 0 && pool::service_row_verifies(space, row))
            verify(format::register_key(format::RegisterRole::mark, row), catalogue.marks[row]);
}

void check_rows(const pool::Space& space, std::vector<Damage>& damage) {
    const format::Catalogue& catalogue = *space.catalogue;
    const auto corrupt = [&](const auto& row) {
        report(space, damage, "", "corrupt_row", std::nullopt, &row, sizeof row);
    };
    if (!pool::medium_row_verifies(space)) corrupt(catalogue.medium);
    if ((format::superblock_of(catalogue).incompatible_features & format::kArchiveFeature) != 0)
        for (const format::ArchiveRow* row : {&catalogue.archive_a, &catalogue.archive_b})
            if (row->sum != format::row_sum(space.id, *row)) corrupt(*row);
    for (uint32_t row = 0; row < format::kStreamRows; ++row)
        if (!pool::stream_row_verifies(space, row)) corrupt(catalogue.streams[row]);
    for (uint32_t row = 0; row < format::kServiceRows; ++row)
        if (!pool::service_row_verifies(space, row)) corrupt(catalogue.services[row]);
}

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

// A writer in another process may reuse or truncate the segment, so a finding is looked for twice.
std::vector<Damage> frames_of_one_file(const pool::Space& space, const format::SegmentLife& life,
                                       const CheckedStream& stream, uint64_t end) {
    std::vector<Damage> found;
    const auto first = pool::compare_frames(space, life, stream.name, end);
    if (first.empty()) return found;
    for (const pool::Difference& one : pool::compare_frames(space, life, stream.name, end))
        if (std::ranges::find(first, one) != first.end() && is_current(life))
            found.push_back(damage_of(one));
    return found;
}

}  // namespace

std::vector<Damage> check_tables(const pool::Space& space) {
    std::vector<Damage> damage;
    const format::Catalogue& catalogue = *space.catalogue;
    if (const auto lost = space.unreadable_in(&catalogue, sizeof catalogue); !lost.empty()) {
        for (const Bytes& part : lost)
            report(space, damage, "", name_of(Verdict::corrupt_unreadable), std::nullopt,
                   part.data(), part.size());
        return damage;
    }
    for (const format::Superblock* copy : {&catalogue.superblock_a, &catalogue.superblock_b})
        if (copy->sum != format::superblock_sum(*copy))
            report(space, damage, "", "corrupt_superblock_copy", std::nullopt, copy, sizeof *copy);
    check_registers(space, damage);
    check_rows(space, damage);
    return damage;
}

// A segment that no stream uses may stand between the stores of its two copies.
void check_headers(const pool::Space& space, const std::vector<CheckedStream>& streams,
                   std::vector<Damage>& damage) {
    std::set<uint32_t> live;
    for (const CheckedStream& stream : streams)
        for (const format::SegmentLife& life : stream.segments) live.insert(life.segment);
    for (uint32_t i = 0; i < space.segments.size(); ++i) {
        const uint64_t read_bytes = format::kFramesOffset + format::kLineBytes;
        if (!space.unreadable_in(space.segments[i], read_bytes).empty()) {
            report(space, damage, "", name_of(Verdict::corrupt_unreadable), std::nullopt,
                   space.segments[i], format::kFramesOffset);
            continue;
        }
        const format::HeaderReading reading = read_header(space, i);
        const bool damaged = reading.state == format::HeaderState::corrupt;
        const bool one_copy = reading.one_copy && live.contains(i);
        if (damaged || one_copy)
            report(space, damage, "", damaged ? "corrupt_segment_header" : "one_header_copy",
                   std::nullopt, space.segments[i], format::kFramesOffset);
    }
}

void check_frames(const pool::Space& space, format::SegmentLife life, const CheckedStream& stream,
                  std::vector<Damage>& damage) {
    const uint64_t file_offset = space.offset_of(space.segments[life.segment]);
    const auto repaired = pool::repaired_copy(space, life, stream.end);
    uint64_t offset = format::kFramesOffset;
    while (offset < life.segment_bytes && life.lsn_at(offset) < stream.end) {
        const format::Seen seen = format::look(life, offset, true);
        const bool is_valid = seen.verdict == Verdict::valid;
        const uint64_t next =
            is_valid ? offset + seen.frame_bytes : next_valid(life, offset + format::kLineBytes);
        if (!is_valid || seen.header.type() == format::FrameType::gap)
            damage.push_back({stream.name,
                              std::string(is_valid ? "gap" : name_of(seen.verdict)),
                              Lsn{life.lsn_at(offset)},
                              {file_offset + offset, next - offset}});
        offset = next;
    }
}

void check_mirror(pool::Space space, const std::vector<CheckedStream>& streams,
                  std::vector<Damage>& damage) {
    if (space.mirror == nullptr) return;
    if (space.uncorrected != nullptr) {
        auto* const file = const_cast<std::byte*>(space.uncorrected);
        for (std::byte*& segment : space.segments) segment = file + space.offset_of(segment);
        space.catalogue =
            reinterpret_cast<format::Catalogue*>(file + space.offset_of(space.catalogue));
        space.base = file;
    }
    const bool was_closed = pool::was_closed(space);
    const auto of_metadata = [&] {
        std::vector<Damage> found;
        for (const pool::Difference& one : pool::compare_copies(space, pool::Scope::metadata))
            if (pool::was_closed(space) || one.verdict != pool::kOutdated)
                found.push_back(damage_of(one));
        return found;
    };
    for (const Damage& one : lasting_findings(of_metadata)) replace_findings(one, damage);
    for (const CheckedStream& stream : streams)
        for (const format::SegmentLife& life : stream.segments) {
            const uint64_t end =
                was_closed ? stream.end : std::min(stream.end, stream.known_durable);
            for (const Damage& one : frames_of_one_file(space, life, stream, end))
                replace_findings(one, damage);
        }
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

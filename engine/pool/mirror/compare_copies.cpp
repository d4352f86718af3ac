#include "pool/mirror/compare_copies.hpp"

#include <algorithm>
#include <array>
#include <cstring>
#include <map>
#include <utility>

#include "base/system_page.hpp"
#include "format/frame_cursor.hpp"
#include "pool/catalogue/superblock.hpp"
#include "pool/catalogue/tables.hpp"

namespace cinnabar::pool {

namespace {

using format::kFramesOffset;
using format::kLineBytes;
using format::RegisterRole;
using format::SegmentLife;
using format::Verdict;

// The higher rank is the better copy. The first number is 0 for bytes that do not verify, and 1 for
// zeros.
using Rank = std::pair<uint64_t, uint64_t>;
using Slots = std::array<format::RegisterSlot, 2>;

template <class T>
bool is_zero(const T& value) {
    return format::all_zero(reinterpret_cast<const std::byte*>(&value), sizeof value);
}

template <class T>
Rank rank_if(bool verifies, const T& value, uint64_t major = 0, uint64_t minor = 0) {
    return verifies ? Rank{2 + major, minor} : Rank{is_zero(value) ? 1 : 0, 0};
}

void add(std::vector<Difference>& all, Difference next) {
    Difference* const last = all.empty() ? nullptr : &all.back();
    if (last != nullptr && last->wrong == next.wrong && last->stream == next.stream &&
        (last->verdict == kOutdated) == (next.verdict == kOutdated) &&
        last->range.offset_bytes + last->range.length_bytes == next.range.offset_bytes)
        last->range.length_bytes += next.range.length_bytes;
    else
        all.push_back(std::move(next));
}

class Comparison {
  public:
    explicit Comparison(const Space& space) : space_(space), id_(space.id) {}

    std::vector<Difference> run(Scope scope) && {
        const ByteRange catalogue{space_.offset_of(space_.catalogue), sizeof(format::Catalogue)};
        const auto [first, last] = std::ranges::minmax(space_.segments);
        const uint64_t end = space_.offset_of(last) + space_.segment_bytes;
        enter(scope == Scope::metadata ? catalogue : ByteRange{0, space_.offset_of(first)});
        compare_catalogue(*space_.catalogue);
        // A crash leaves few headers different. Otherwise one file missed much of the last run.
        const size_t before = found_.size();
        for (uint32_t segment = 0; segment < space_.segments.size(); ++segment)
            compare_head(segment);
        if (scope == Scope::metadata) return std::move(found_);
        if (found_.size() > before + 2) scope = Scope::all;
        if (scope == Scope::all) enter({space_.offset_of(first), end - space_.offset_of(first)});
        for (const auto& [life, number] : linked_) {
            const auto stream = streams_.find(number);
            if (stream == streams_.end()) continue;
            if (scope == Scope::recovery) {
                if (life.end_lsn() <= stream->second.verified_from) continue;
                enter({space_.offset_of(life.base), life.segment_bytes});
            }
            SegmentLife frames = life;
            frames.discarded = stream->second.discarded;
            for (Difference& one : compare_frames(space_, frames, stream->second.name, UINT64_MAX))
                if (one.lsn != Lsn{life.base_lsn} || one.range.length_bytes > kLineBytes)
                    found_.push_back(std::move(one));
        }
        return std::move(found_);
    }

  private:
    struct Stream {
        std::string name;
        uint64_t verified_from = 0;  // Recovery reads no frame below it.
        format::LsnRange discarded;
    };

    // The parts that are compared next lie in this range.
    void enter(ByteRange range) {
        unreadable_ = compare_pages(space_, range);
        for (const Difference& page : unreadable_)
            if (std::ranges::find(found_, page) == found_.end()) add(found_, page);
        is_readable_ =
            unreadable_.empty() &&
            space_.unreadable_in(space_.in(Side::pool, range.offset_bytes), range.length_bytes)
                .empty();
    }

    template <class T>
    std::optional<T> read(Side side, uint64_t offset) const {
        const std::byte* const from = space_.in(side, offset);
        if (!is_readable_ && !space_.unreadable_in(from, sizeof(T)).empty()) return std::nullopt;
        T value;
        std::memcpy(static_cast<void*>(&value), from, sizeof value);
        return value;
    }

    // Returns the better copy of the part at this place of the pool.
    template <class T, class Ranking>
    T choose(const T& place, std::string_view verdict, const Ranking& rank_of) {
        const uint64_t offset = space_.offset_of(&place);
        const std::optional<T> own = read<T>(Side::pool, offset);
        const std::optional<T> other = read<T>(Side::mirror, offset);
        if (!own || !other) return own.value_or(other.value_or(T{}));
        if (format::same_bytes(*own, *other)) return *own;
        const Rank own_rank = rank_of(*own);
        const Rank other_rank = rank_of(*other);
        const auto [worse, better] = std::minmax(own_rank, other_rank);
        if (better.first == 0) return *own;
        const bool is_own_wrong = other_rank > own_rank;
        add(found_, {is_own_wrong ? Side::pool : Side::mirror,
                     {offset, sizeof(T)},
                     worse.first == 0 ? verdict : kOutdated});
        return is_own_wrong ? *other : *own;
    }

    // The older slot counts too, because the writer stores to the same slot in both files.
    void compare_register(const format::RegisterLine& line, RegisterRole role, uint32_t row = 0) {
        const uint32_t key = format::register_key(role, row);
        choose(line.slot, "corrupt_register", [&](const Slots& slots) {
            const auto value = format::read_register(id_, key, {slots, {}});
            if (!value) return rank_if(false, slots);
            const format::RegisterSlot& older = slots.at(1 - value->slot);
            const bool verifies = format::register_slot(id_, key, older.value).sum == older.sum;
            return rank_if(true, slots, value->value, rank_if(verifies, older).first);
        });
    }

    void compare_stream(format::Catalogue& catalogue, uint32_t row) {
        const auto entry = choose(catalogue.streams.at(row), "corrupt_row", [&](const auto& copy) {
            return rank_if(has_sum(copy), copy, copy.stream, copy.kept_from);
        });
        if (!in_use(entry)) return;
        const auto lsns_of = [&](const Slots& slots) {
            return format::LsnRange{format::lsn_in(slots[1], id_, ~entry.stream),
                                    format::lsn_in(slots[0], id_, entry.stream)};
        };
        const auto& slots = reinterpret_cast<const Slots&>(catalogue.stream_line(row));
        const format::LsnRange lsns = lsns_of(choose(slots, kOutdated, [&](const Slots& copy) {
            const format::LsnRange range = lsns_of(copy);
            return rank_if(range.end != 0, copy, range.end,
                           rank_if(range.begin != 0, copy[1]).first);
        }));
        streams_[entry.stream] = {name_in(entry), oldest_reverified(lsns.end, space_.span()),
                                  lsns.begin != 0 ? lsns : format::LsnRange{}};
    }

    template <class Row>
    bool has_sum(const Row& row) const {
        return !is_zero(row) && row.sum == format::row_sum(id_, row);
    }

    void compare_catalogue(format::Catalogue& catalogue) {
        for (const auto* place : {&catalogue.superblock_a, &catalogue.superblock_b})
            choose(*place, "corrupt_superblock_copy", [](const format::Superblock& copy) {
                return is_intact(copy) ? Rank{2 + copy.incompatible_features,
                                              end_of_segments(copy, 0).value_or(0)}
                                       : Rank{};
            });
        compare_register(catalogue.generation_ceiling, RegisterRole::generation_ceiling);
        compare_register(catalogue.last_stream, RegisterRole::last_stream);
        compare_register(catalogue.mirror_epoch, RegisterRole::mirror_epoch);
        const auto by_sum = [this](const auto& row) { return rank_if(has_sum(row), row); };
        choose(catalogue.medium, "corrupt_row", by_sum);
        choose(catalogue.archive_a, "corrupt_row", by_sum);
        choose(catalogue.archive_b, "corrupt_row", by_sum);
        for (uint32_t row = 0; row < format::kStreamRows; ++row) compare_stream(catalogue, row);
        for (uint32_t row = 0; row < format::kServiceRows; ++row) {
            const auto entry =
                choose(catalogue.services.at(row), "corrupt_row",
                       [&](const auto& copy) { return rank_if(has_sum(copy), copy, copy.lives); });
            if (in_use(entry)) compare_register(catalogue.marks.at(row), RegisterRole::mark, row);
        }
    }

    void compare_head(uint32_t segment) {
        const std::byte* const base = space_.segments[segment];
        enter({space_.offset_of(base), kFramesOffset + kLineBytes});
        const auto generation_of = [&](const format::SegmentHeader& copy) {
            return format::same_bytes(copy, format::segment_header(id_, segment, copy.generation))
                       ? copy.generation
                       : 0;
        };
        uint64_t generation = 0;
        for (const size_t offset : format::kHeaderOffset) {
            const auto header =
                choose(*reinterpret_cast<const format::SegmentHeader*>(base + offset),
                       "corrupt_segment_header", [&](const auto& copy) {
                           return rank_if(generation_of(copy) != 0, copy, copy.generation);
                       });
            generation = std::max(generation, generation_of(header));
        }
        if (generation != 0) compare_link(life_of(space_, segment, generation, 0));
    }

    // A link that does not verify may be of an earlier generation, so it is only outdated.
    void compare_link(SegmentLife life) {
        struct Link {
            format::FrameHeader header;
            format::LinkPayload payload;
        };
        const auto verifies = [&](const Link& link) {
            return link.header.type() == format::FrameType::link &&
                   link.header.generation == static_cast<uint32_t>(life.generation) &&
                   link.header.checksum ==
                       format::frame_sum(life.seed, reinterpret_cast<const std::byte*>(&link),
                                         sizeof link);
        };
        const Link link = choose(*reinterpret_cast<const Link*>(life.base + kFramesOffset),
                                 kOutdated, [&](const Link& copy) {
                                     return Rank{verifies(copy) ? 2 : 0, 0};
                                 });
        const auto stream = streams_.find(link.payload.stream);
        if (!verifies(link) || stream == streams_.end()) return;
        stream->second.verified_from =
            std::max(stream->second.verified_from, format::testimony(link.header));
        life.base_lsn = link.header.lsn;
        linked_.emplace_back(std::move(life), stream->first);
    }

    const Space& space_;
    const format::PoolId& id_;
    std::vector<Difference> found_;
    std::vector<Difference> unreadable_;
    bool is_readable_ = true;  // Both files can read the whole range that was entered.
    std::map<uint32_t, Stream> streams_;
    std::vector<std::pair<SegmentLife, uint32_t>> linked_;  // With the stream's number.
};

// Two frames that both verify differ only if one file has missed a truncation.
Side wrong_frame(const format::Seen& own, const format::Seen& other) {
    if (own.verdict != Verdict::valid) return Side::pool;
    const bool is_discarded = other.verdict == Verdict::valid &&
                              other.header.type() == format::FrameType::close &&
                              own.header.type() != format::FrameType::close;
    return is_discarded ? Side::pool : Side::mirror;
}

}  // namespace

bool was_closed(const Space& space) {
    const uint64_t offset = space.offset_of(&space.catalogue->mirror_epoch);
    uint64_t epoch = 0;
    for (const Side side : {Side::pool, Side::mirror}) {
        format::RegisterLine line;
        if (!space.unreadable_in(space.in(side, offset), sizeof line).empty()) continue;
        std::memcpy(static_cast<void*>(&line), space.in(side, offset), sizeof line);
        if (const auto found = format::read_register(
                space.id, format::register_key(RegisterRole::mirror_epoch), line))
            epoch = std::max(epoch, found->value);
    }
    return (epoch & format::kEpochOpen) == 0;
}

std::vector<Difference> compare_copies(const Space& space, Scope scope) {
    return Comparison(space).run(scope);
}

std::vector<Difference> compare_frames(const Space& space, const SegmentLife& life,
                                       const std::string& stream, uint64_t end_lsn) {
    const SegmentLife own = life_in(space, Side::pool, life);
    const SegmentLife other = life_in(space, Side::mirror, life);
    const uint64_t end = life.offset_of(std::clamp(end_lsn, life.base_lsn, life.end_lsn()));
    const auto are_equal = [&](uint64_t offset, uint64_t bytes) {
        return own.readable(own.base + offset, bytes) &&
               other.readable(other.base + offset, bytes) &&
               std::memcmp(own.base + offset, other.base + offset, bytes) == 0;
    };
    std::vector<Difference> found;
    if (are_equal(kFramesOffset, end - kFramesOffset)) return found;
    const uint64_t file_offset = space.offset_of(space.segments[life.segment]);
    for (format::FrameCursor in_own(own, {0, end_lsn}), in_other(other, {0, end_lsn}); in_own;) {
        const Side wrong = wrong_frame(*in_own, *in_other);
        const format::Frame right = wrong == Side::pool ? *in_other : *in_own;
        const Verdict verdict = (wrong == Side::pool ? in_own : in_other)->verdict;
        in_own.seek(right.is_valid() ? right.end() : right.lsn + kLineBytes);
        in_other.seek(in_own->lsn);
        if (!right.is_valid() || (life.discarded.contains(right.lsn) && right.lsn != life.base_lsn))
            continue;
        const uint64_t offset = life.offset_of(right.lsn);
        const uint64_t bytes = format::summed_bytes(right.type(), right.frame_bytes);
        if (!are_equal(offset, bytes))
            add(found, {wrong,
                        {file_offset + offset, bytes},
                        verdict == Verdict::valid ? kOutdated : name_of(verdict),
                        stream,
                        Lsn{right.lsn}});
    }
    return found;
}

std::vector<Difference> compare_pages(const Space& space, ByteRange range) {
    std::vector<Difference> found;
    for (const Side side : {Side::pool, Side::mirror})
        for (const Bytes& lost :
             space.unreadable_in(space.in(side, range.offset_bytes), range.length_bytes)) {
            const uint64_t step = std::min<uint64_t>(lost.size(), system_page_bytes());
            const auto begin = static_cast<uint64_t>(lost.data() - space.in(side, 0));
            for (uint64_t at = begin; at < begin + lost.size(); at += step)
                if (space.unreadable_in(space.in(opposite(side), at), step).empty())
                    add(found, {side, {at, step}, name_of(Verdict::corrupt_unreadable)});
        }
    return found;
}

std::vector<std::byte> repaired_copy(const Space& space, SegmentLife& life, uint64_t end_lsn) {
    if (space.mirror == nullptr) return {};
    std::vector<Difference> lacking = compare_frames(space, life, "", end_lsn);
    std::erase_if(lacking, [](const Difference& one) { return one.wrong != Side::pool; });
    life.unreadable = space.unreadable_in(life.base, life.segment_bytes);
    if (lacking.empty() && life.unreadable.empty()) return {};
    std::vector<std::byte> copy(life.segment_bytes);
    for (uint64_t at = 0; at < copy.size(); at += kLineBytes)
        if (life.readable(life.base + at, kLineBytes))
            std::memcpy(&copy[at], life.base + at, kLineBytes);
    const uint64_t file_offset = space.offset_of(space.segments[life.segment]);
    for (const Difference& one : lacking)
        std::memcpy(&copy[one.range.offset_bytes - file_offset],
                    space.in(Side::mirror, one.range.offset_bytes), one.range.length_bytes);
    life.base = copy.data();
    life.unreadable.clear();
    return copy;
}

}  // namespace cinnabar::pool

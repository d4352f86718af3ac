// Ranges of recoverable memory, and lists of their values as they are logged.
//
// An address is a region's index times 2^48, plus an offset. A list is a sequence of changes: the
// address and the length as 64-bit little-endian numbers, and then the bytes. Later changes
// override earlier ones, so lists can be concatenated.
#pragma once

#include <algorithm>
#include <bit>
#include <cstdint>
#include <cstring>
#include <iterator>
#include <map>
#include <memory_resource>
#include <string>
#include <string_view>

#include "base/byte_buffer.hpp"
#include "base/throwing.hpp"

namespace cinnabar::services {

static_assert(std::endian::native == std::endian::little);

inline constexpr unsigned kRegionShift = 48;

// Disjoint ranges, of which no two are adjacent.
class RangeSet {
  public:
    using Ranges = std::pmr::map<uint64_t, uint64_t>;  // From the begin of each to its end.

    RangeSet() = default;
    explicit RangeSet(std::pmr::memory_resource* memory) : ranges_(memory) {}

    // Calls `visit` with the begin and end of each part of the range that is not in the set.
    template <class Visit>
    void for_each_gap(uint64_t begin, uint64_t end, const Visit& visit) const {
        for (auto range = first_touching(begin); range != ranges_.end() && range->first < end;
             ++range) {
            if (begin < range->first) visit(begin, range->first);
            begin = std::max(begin, range->second);
        }
        if (begin < end) visit(begin, end);
    }

    // A range that is in the set already takes no memory, even from a resource that frees nothing.
    void add(uint64_t begin, uint64_t end) {
        auto range = first_touching(begin);
        if (range != ranges_.end() && range->first <= begin && end <= range->second) return;
        for (; range != ranges_.end() && range->first <= end; range = ranges_.erase(range)) {
            begin = std::min(begin, range->first);
            end = std::max(end, range->second);
        }
        ranges_.emplace_hint(range, begin, end);
    }

    const Ranges& ranges() const { return ranges_; }

  private:
    Ranges::const_iterator first_touching(uint64_t begin) const {
        const auto next = ranges_.upper_bound(begin);
        return next != ranges_.begin() && std::prev(next)->second >= begin ? std::prev(next) : next;
    }

    Ranges ranges_;
};

inline void put_number(std::string& out, uint64_t number) {
    out.append(reinterpret_cast<const char*>(&number), sizeof number);
}

inline uint64_t take_number(std::string_view& in) {
    uint64_t number = 0;
    if (in.size() < sizeof number) throw_error(Errc::corrupt, "a record of the memory is cut off");
    std::memcpy(&number, in.data(), sizeof number);
    in.remove_prefix(sizeof number);
    return number;
}

// The list is a ByteBuffer or a string.
template <class List>
void put_change(List& list, uint64_t address, std::string_view bytes) {
    const uint64_t header[] = {address, bytes.size()};
    list.append(reinterpret_cast<const char*>(header), sizeof header);
    list += bytes;
}

// Calls `visit` with each address and its bytes.
template <class Visit>
void for_each_change(std::string_view list, const Visit& visit) {
    while (!list.empty()) {
        const uint64_t address = take_number(list), length = take_number(list);
        if (length > list.size()) throw_error(Errc::corrupt, "a record of the memory is cut off");
        visit(address, list.substr(0, length));
        list.remove_prefix(length);
    }
}

// Returns a list with the same effect that has each byte once.
inline std::string merge_changes(std::string_view list) {
    RangeSet all;
    for_each_change(list,
                    [&](uint64_t at, std::string_view bytes) { all.add(at, at + bytes.size()); });
    std::string merged;
    std::map<uint64_t, size_t> positions;
    for (const auto& [begin, end] : all.ranges()) {
        put_change(merged, begin, std::string(end - begin, '\0'));
        positions[begin] = merged.size() - (end - begin);
    }
    for_each_change(list, [&](uint64_t at, std::string_view bytes) {
        const auto& [begin, position] = *std::prev(positions.upper_bound(at));
        bytes.copy(&merged[position + (at - begin)], bytes.size());
    });
    return merged;
}

}  // namespace cinnabar::services

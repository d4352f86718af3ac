// Locks without an allocation for each: a view of one, and a list that owns their keys.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "base/byte_buffer.hpp"
#include "base/tid_map.hpp"
#include "cinnabar/locks.hpp"

namespace cinnabar {

struct LockView {
    enum class Extent : uint8_t { single_key, bounded, unbounded };

    std::string_view begin;
    std::string_view end;  // Only a bounded lock has one.
    Extent extent = Extent::single_key;
    LockMode mode = LockMode::exclusive;

    static LockView of(const KeyRange& keys, LockMode mode) {
        if (!keys.end) return {keys.begin, {}, Extent::unbounded, mode};
        const bool is_single = keys.end->size() == keys.begin.size() + 1 &&
                               keys.end->back() == '\0' && keys.end->starts_with(keys.begin);
        if (is_single) return {keys.begin, {}, Extent::single_key, mode};
        return {keys.begin, *keys.end, Extent::bounded, mode};
    }
    Lock to_lock() const {
        if (extent == Extent::single_key) return {begin, mode};
        if (extent == Extent::unbounded) return {{std::string(begin), std::nullopt}, mode};
        return {{std::string(begin), std::string(end)}, mode};
    }

    bool is_empty() const { return extent == Extent::bounded && end <= begin; }
    bool contains(std::string_view key) const {
        if (extent == Extent::single_key) return key == begin;
        return begin <= key && (extent == Extent::unbounded || key < end);
    }
    bool overlaps(const LockView& other) const {
        return !is_empty() && !other.is_empty() && (contains(other.begin) || other.contains(begin));
    }
    // True if this lock makes the other one needless.
    bool covers(const LockView& other) const {
        return mode >= other.mode && contains(other.begin) &&
               (other.extent == Extent::single_key || extent == Extent::unbounded ||
                (extent == Extent::bounded && other.extent == extent && other.end <= end));
    }
};

inline constexpr LockView kAllKeys{{}, {}, LockView::Extent::unbounded, LockMode::exclusive};

// A view from it is valid until the list changes.
class LockList {
  public:
    void push_back(const LockView& lock) {
        const size_t offset = keys_.size();
        keys_ += lock.begin;
        keys_ += lock.end;
        entries_.push_back({offset, lock.begin.size(), lock.end.size(), lock.extent, lock.mode});
    }
    void pop_back() {
        keys_.truncate(entries_.back().offset);
        entries_.pop_back();
    }
    void clear() {
        clear_for_reuse(keys_);
        clear_for_reuse(entries_);
    }

    size_t size() const { return entries_.size(); }
    LockView operator[](size_t index) const {
        const Entry& entry = entries_[index];
        const char* const begin = keys_.data() + entry.offset;
        return {{begin, entry.begin_bytes},
                {begin + entry.begin_bytes, entry.end_bytes},
                entry.extent,
                entry.mode};
    }

  private:
    struct Entry {
        size_t offset, begin_bytes, end_bytes;
        LockView::Extent extent;
        LockMode mode;
    };

    ByteBuffer keys_;
    std::vector<Entry> entries_;
};

}  // namespace cinnabar

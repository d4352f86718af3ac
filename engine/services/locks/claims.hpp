// A concurrent hash table of the locks that transactions hold or wait for, by cell. A *cell* is the
// hash of one key, or a block of addresses. Any thread may call any method.
#pragma once

#include <array>
#include <cstdint>
#include <memory>
#include <mutex>
#include <unordered_map>

#include "base/spinning_mutex.hpp"
#include "cinnabar/locks.hpp"

namespace cinnabar::services {

struct LockOwner;

// A part of a cell. A key has all of its cell.
struct CellRange {
    uint64_t cell = 0;
    uint16_t begin = 0, end = 1;
};

struct Claim {
    static constexpr size_t kQueued = SIZE_MAX;

    const LockOwner* owner = nullptr;
    CellRange range;
    size_t index = kQueued;  // Its place in the owner's list, unless it went through the queue.
    LockMode mode = LockMode::exclusive;

    bool overlaps(const Claim& other) const {
        return range.begin < other.range.end && other.range.begin < range.end;
    }
};

class Claims {
  public:
    // Calls `objects` with every claim in the same cell. Adds the new one if all calls return
    // false, and returns whether it did. That is one atomic step.
    template <class Objects>
    bool add(const Claim& claim, const Objects& objects) {
        const uint64_t cell = claim.range.cell;
        Bucket& bucket = bucket_of(cell);
        std::lock_guard guard(bucket.mutex);
        bool is_refused = bucket.has_first_in(cell) && objects(bucket.first);
        if (bucket.others)
            for (auto [other, last] = bucket.others->equal_range(cell); other != last; ++other)
                is_refused |= objects(other->second);
        if (is_refused) return false;
        if (bucket.first.owner == nullptr) {
            bucket.first = claim;
        } else {
            if (!bucket.others) bucket.others = std::make_unique<Others>();
            bucket.others->emplace(cell, claim);
        }
        return true;
    }

    // Removes all of the owner's claims in the cell.
    void remove(uint64_t cell, const LockOwner& owner) {
        Bucket& bucket = bucket_of(cell);
        std::lock_guard guard(bucket.mutex);
        if (bucket.has_first_in(cell) && bucket.first.owner == &owner) bucket.first.owner = nullptr;
        if (!bucket.others) return;
        for (auto [other, last] = bucket.others->equal_range(cell); other != last;)
            other = other->second.owner == &owner ? bucket.others->erase(other) : std::next(other);
        if (bucket.others->empty()) bucket.others.reset();
    }

  private:
    static constexpr unsigned kBucketBits = 9;
    using Others = std::unordered_multimap<uint64_t, Claim>;

    // With few locks, a call touches only this cache line.
    struct alignas(64) Bucket {
        SpinningMutex mutex;
        Claim first;
        std::unique_ptr<Others> others;

        bool has_first_in(uint64_t cell) const {
            return first.owner != nullptr && first.range.cell == cell;
        }
    };
    static_assert(sizeof(Bucket) == 64);

    Bucket& bucket_of(uint64_t cell) {
        return buckets_[cell * 0x9E3779B97F4A7C15 >> (64 - kBucketBits)];
    }

    std::array<Bucket, size_t{1} << kBucketBits> buckets_;
};

}  // namespace cinnabar::services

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

    friend bool operator==(const CellRange&, const CellRange&) = default;
};

// The requests that went through the queue share their claims, so that a cell with many waiters
// has few of them.
struct Claim {
    const LockOwner* owner = nullptr;  // Null if the claim is shared.
    CellRange range;
    // The lock's place in the owner's list, or else the number of requests that share the claim.
    size_t index = 0;
    LockMode mode = LockMode::exclusive;

    bool is_shared() const { return owner == nullptr; }
    bool is_like(const Claim& other) const {
        return is_shared() && other.is_shared() && range == other.range && mode == other.mode;
    }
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
        if (bucket.first.owner == nullptr)
            bucket.first = claim;
        else
            bucket.add_other(claim);
        return true;
    }

    // Calls `visit` with every claim in the same cell, and adds a request to the shared claim. That
    // is one atomic step.
    template <class Visit>
    void join(const Claim& shared, const Visit& visit) {
        const uint64_t cell = shared.range.cell;
        Bucket& bucket = bucket_of(cell);
        std::lock_guard guard(bucket.mutex);
        if (bucket.has_first_in(cell)) visit(bucket.first);
        Claim* known = nullptr;
        if (bucket.others)
            for (auto [other, last] = bucket.others->equal_range(cell); other != last; ++other) {
                visit(other->second);
                if (other->second.is_like(shared)) known = &other->second;
            }
        ++(known != nullptr ? *known : bucket.add_other(shared)).index;
    }

    // Undoes one call of join().
    void leave(const Claim& shared) {
        Bucket& bucket = bucket_of(shared.range.cell);
        std::lock_guard guard(bucket.mutex);
        auto known = bucket.others->equal_range(shared.range.cell).first;
        while (!known->second.is_like(shared)) ++known;
        if (--known->second.index == 0) bucket.others->erase(known);
        if (bucket.others->empty()) bucket.others.reset();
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
        Claim first;  // It is never shared, so it is unused if it has no owner.
        std::unique_ptr<Others> others;

        Claim& add_other(const Claim& claim) {
            if (!others) others = std::make_unique<Others>();
            return others->emplace(claim.range.cell, claim)->second;
        }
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

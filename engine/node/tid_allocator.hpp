// Allocates the Tids of one incarnation, so that each thread's transactions are in a shard of their
// own. Any thread may call it, without a lock.
//
// There is one *lane* for each shard. Lane i counts through the blocks i, i + kShards, and so on,
// so no Tid is given twice, whichever threads share a lane. A single thread gets 1, 2, 3 and so on.
// Between threads, the order of Tids is not the order in which their transactions began.
#pragma once

#include <array>
#include <atomic>
#include <cstddef>
#include <cstdint>
#include <memory>

#include "cinnabar/tid.hpp"
#include "node/shards.hpp"

namespace cinnabar::node {

class TidAllocator {
  public:
    explicit TidAllocator(const NodeLife& self);
    // Two pools may have the same node id and incarnation. While their nodes are open in one
    // process, they share an allocator, so that neither takes the other's Tid for its own.
    static std::shared_ptr<TidAllocator> of_this_process(const NodeLife& self);

    Tid next();

  private:
    struct alignas(kFalseSharingBytes) Lane {
        std::atomic<uint64_t> used = 0;
    };

    size_t slot_of_this_thread();

    const NodeLife self_;
    std::array<Lane, kShards> lanes_;
    // The tokens of threads that have begun transactions. A new one replaces the oldest entry.
    std::array<std::atomic<const void*>, kShards> threads_ = {};
    std::atomic<size_t> threads_added_ = 0;
    // All threads move on by one lane when one of them has used up a block. Otherwise a single
    // thread could use only its lane's part of the sequence numbers.
    std::atomic<size_t> rotation_ = 0;
};

}  // namespace cinnabar::node

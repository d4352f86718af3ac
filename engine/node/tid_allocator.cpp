#include "node/tid_allocator.hpp"

#include <map>
#include <mutex>

#include "base/check.hpp"
#include "base/thread_slot.hpp"
#include "commit/protocol.hpp"
#include "os/fork_cleanup.hpp"

namespace cinnabar::node {

TidAllocator::TidAllocator(const NodeLife& self) : self_(self) {
    lanes_.front().used = 1;  // No transaction has the sequence number 0.
}

// The table is never freed, because a static object may open a node while the process exits.
std::shared_ptr<TidAllocator> TidAllocator::of_this_process(const NodeLife& self) {
    struct Table {
        std::mutex mutex;
        std::map<NodeLife, std::weak_ptr<TidAllocator>> allocators;
    };
    const os::ForkBarrier no_fork;  // A child must not inherit the mutex in its locked state.
    static Table& table = *std::make_unique<Table>().release();
    const std::lock_guard lock(table.mutex);
    std::erase_if(table.allocators, [](const auto& entry) { return entry.second.expired(); });
    std::weak_ptr<TidAllocator>& known = table.allocators[self];
    std::shared_ptr<TidAllocator> allocator = known.lock();
    if (!allocator) known = allocator = std::make_shared<TidAllocator>(self);
    return allocator;
}

Tid TidAllocator::next() {
    const size_t lane = (slot_of_this_thread() + rotation_) % kShards;
    const uint64_t used = lanes_[lane].used++;
    const uint64_t block = used / kTidsPerBlock * kShards + lane;
    const uint64_t sequence = block * kTidsPerBlock + used % kTidsPerBlock;
    CNB_CHECK(sequence < commit::kOfNoTransaction, {"sequence", sequence});
    if ((used + 1) % kTidsPerBlock == 0) ++rotation_;
    return {self_, sequence};
}

size_t TidAllocator::slot_of_this_thread() {
    const void* const self = thread_token();
    for (size_t slot = 0; slot < kShards; ++slot)
        if (threads_[slot] == self) return slot;
    const size_t slot = threads_added_++ % kShards;
    threads_[slot] = self;
    return slot;
}

}  // namespace cinnabar::node

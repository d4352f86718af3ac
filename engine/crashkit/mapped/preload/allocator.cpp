// The library's own operator new, which exports.map keeps private. No malloc can serve: the
// workload's may allocate in the tested file, and a breakpoint or a signal may have interrupted
// any.
//
// It takes no lock, so a signal handler or the child of a fork can use it at any moment. Small
// blocks have sizes that are powers of two, and are reused but never unmapped.
#include <sys/mman.h>

#include <array>
#include <atomic>
#include <bit>
#include <cstddef>
#include <cstdint>
#include <new>

#include "os/system_call.hpp"

namespace cinnabar::crash::preload {
namespace {

constexpr size_t kSmallBytesMax = size_t{256} << 10, kChunkBytes = size_t{2} << 20;

// It precedes each allocation.
struct alignas(std::max_align_t) Block {
    size_t bytes = 0;
    std::atomic<uint64_t> next_free = 0;
};

class FreeList {
  public:
    void push(Block* block) {
        uint64_t head = head_;
        do {
            block->next_free = head & kAddressMask;
        } while (
            !head_.compare_exchange_weak(head, after(head, reinterpret_cast<uint64_t>(block))));
    }

    Block* pop() {
        for (uint64_t head = head_;;) {
            auto* const block = reinterpret_cast<Block*>(head & kAddressMask);
            if (block == nullptr ||
                head_.compare_exchange_weak(head, after(head, block->next_free)))
                return block;
        }
    }

  private:
    static constexpr uint64_t kAddressMask = (uint64_t{1} << 48) - 1;

    // The upper bits count the changes, since the same block may be first again with a new
    // successor.
    static uint64_t after(uint64_t head, uint64_t address) {
        return ((head | kAddressMask) + 1) | address;
    }

    std::atomic<uint64_t> head_ = 0;
};

struct alignas(Block) Chunk {
    std::atomic<size_t> used = sizeof(Chunk);
};

constinit std::array<FreeList, std::bit_width(kSmallBytesMax)> free_lists;
constinit std::atomic<Chunk*> newest_chunk = nullptr;

void* map_memory(size_t bytes) {
    const long address = os::direct_system_call(
        SYS_mmap,
        {0, static_cast<long>(bytes), PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0});
    if (address == -1) throw std::bad_alloc();
    return reinterpret_cast<void*>(address);
}

void unmap_memory(void* address, size_t bytes) {
    os::direct_system_call(SYS_munmap, {reinterpret_cast<long>(address), static_cast<long>(bytes)});
}

FreeList& free_list_of(size_t bytes) {
    return free_lists[static_cast<size_t>(std::countr_zero(bytes))];
}

void* take_small(size_t bytes) {
    if (Block* block = free_list_of(bytes).pop()) return block;
    for (Chunk* chunk = newest_chunk;; chunk = newest_chunk) {
        if (chunk != nullptr)
            if (const size_t at = chunk->used.fetch_add(bytes); at + bytes <= kChunkBytes)
                return reinterpret_cast<char*>(chunk) + at;
        auto* const fresh = new (map_memory(kChunkBytes)) Chunk;
        if (!newest_chunk.compare_exchange_strong(chunk, fresh)) unmap_memory(fresh, kChunkBytes);
    }
}

void* allocate(size_t wanted) {
    if (wanted > PTRDIFF_MAX) throw std::bad_alloc();
    const bool is_small = wanted + sizeof(Block) <= kSmallBytesMax;
    const size_t bytes = is_small ? std::bit_ceil(wanted + sizeof(Block)) : wanted + sizeof(Block);
    auto* const block = static_cast<Block*>(is_small ? take_small(bytes) : map_memory(bytes));
    block->bytes = bytes;
    return block + 1;
}

void release(void* allocation) {
    if (allocation == nullptr) return;
    Block* const block = static_cast<Block*>(allocation) - 1;
    if (block->bytes > kSmallBytesMax) return unmap_memory(block, block->bytes);
    free_list_of(block->bytes).push(block);
}

}  // namespace
}  // namespace cinnabar::crash::preload

void* operator new(size_t bytes) {
    return cinnabar::crash::preload::allocate(bytes);
}

void operator delete(void* block) noexcept {
    cinnabar::crash::preload::release(block);
}

void operator delete(void* block, size_t /*bytes*/) noexcept {
    cinnabar::crash::preload::release(block);
}

// RecoverableHeap: segregated free lists, and a frontier beyond which the region is unused.
//
// All of its state is in the region and is changed by the caller's transaction, so an abort or a
// crash restores it with everything else. The layout is stored: HeapHeader, then the blocks, each
// of which starts with a BlockHeader. Positions are offsets from the region's start, and 0 is none.
#include <algorithm>

#include "cinnabar/memory.hpp"
#include "services/memory/memory_core.hpp"

namespace cinnabar {

namespace {

using services::throw_error;
using services::value_of;

constexpr uint64_t kHeapMagic = 0x31'70'61'65'68'62'6E'63;  // "cnbheap1"
constexpr uint32_t kSizeClasses = 168;
constexpr uint64_t kFirstBlock = 2048, kHeapBytesMin = 4096;

// 32, 48 and so on to 128 bytes, and then four sizes for each power of two.
constexpr uint64_t bytes_of_class(uint32_t size_class) {
    return size_class < 6 ? 32 + 16 * uint64_t{size_class}
                          : uint64_t{4 + (size_class - 6) % 4} << (5 + (size_class - 6) / 4);
}
static_assert(bytes_of_class(kSizeClasses - 1) >= uint64_t{1} << 46);

struct HeapRoot {
    uint64_t block, bytes;
};
struct HeapState {
    uint64_t magic, frontier;
    // The blocks that the transaction `freer` has freed. A later one moves them to the free lists.
    uint64_t freed;
    uint64_t freer[3];
    friend bool operator==(const HeapState&, const HeapState&) = default;
};
struct HeapHeader {
    HeapRoot root;
    HeapState state;
    uint64_t free_lists[kSizeClasses];
};
static_assert(sizeof(HeapHeader) <= kFirstBlock);

struct BlockHeader {
    uint32_t tag;  // It depends on the block's position and state, so other data rarely has it.
    uint32_t size_class;
    uint64_t next;
};

constexpr uint32_t tag_of(uint64_t block, bool is_free) {
    return static_cast<uint32_t>((block + (is_free ? 1 : 0)) * 0x9E3779B97F4A7C15 >> 32) | 1;
}

// An edit with its private parts. `state` is null once the edit has ended.
struct HeapUser {
    MemoryEdit& edit;
    const Tid& tid;
    services::Memory* memory;
    services::EditState* state;
};

// One call of the heap. Errors are thrown.
class HeapCall {
  public:
    HeapCall(std::span<std::byte> region, const HeapUser& user)
        : region_(region),
          user_(user),
          edit_(user.edit),
          tid_(user.tid),
          header_(reinterpret_cast<HeapHeader*>(region.data())) {
        if (region.size() < kHeapBytesMin)
            throw_error(Errc::invalid_argument, "a heap needs an open region of at least 4 KiB");
    }

    void* root(size_t bytes) {
        HeapRoot& root = header_->root;
        value_of(edit_.lock_for_reading(&root, sizeof root));
        if (root.block == 0) {
            claim();
            value_of(edit_.declare(root));
            root = {allocate(bytes), bytes};
        }
        if (root.bytes != bytes || root.block < kFirstBlock || root.block > region_.size() ||
            bytes + sizeof(BlockHeader) > region_.size() - root.block)
            throw_error(Errc::invalid_argument, "the heap has no root object of this size");
        return payload_of(root.block);
    }

    uint64_t allocate(size_t bytes) {
        HeapState& state = begin();
        uint32_t size_class = 0;
        while (bytes_of_class(size_class) - sizeof(BlockHeader) < std::min(bytes, region_.size()))
            ++size_class;
        // A larger free block is the last resort, because blocks are never split.
        const bool has_room = bytes_of_class(size_class) <= region_.size() - state.frontier;
        while (!has_room && header_->free_lists[size_class] == 0)
            if (++size_class == kSizeClasses)
                throw_error(Errc::no_memory, "the heap has no room for " + std::to_string(bytes) +
                                                 " bytes: free blocks, or use a larger region");
        uint64_t block = header_->free_lists[size_class];
        if (block != 0) {
            store(header_->free_lists[size_class], free_block(block).next);
        } else {
            block = state.frontier;
            state.frontier += bytes_of_class(size_class);
        }
        value_of(edit_.declare(&region_[block], sizeof(BlockHeader) + bytes));
        header_at(block) = {tag_of(block, false), size_class, 0};
        std::fill_n(payload_of(block), bytes, std::byte{0});
        return block;
    }

    void free(const void* payload) {
        HeapState& state = begin();
        const uint64_t block = reinterpret_cast<uintptr_t>(payload) -
                               reinterpret_cast<uintptr_t>(region_.data()) - sizeof(BlockHeader);
        if (is_block(block, true))
            throw_error(Errc::invalid_argument, "double free of " + describe(block));
        if (!is_block(block, false) || block == header_->root.block)
            throw_error(Errc::invalid_argument,
                        "cannot free " + describe(block) + ": it is not allocated, or is the root");
        BlockHeader& header = header_at(block);
        store(header, {tag_of(block, true), header.size_class, state.freed});
        state.freed = block;
    }

    std::byte* payload_of(uint64_t block) const { return &region_[block + sizeof(BlockHeader)]; }

  private:
    void claim() const {
        if (user_.state != nullptr) user_.memory->claim_heap(*user_.state, region_.data());
    }

    // Locks the heap, and releases the blocks that an earlier transaction has freed.
    HeapState& begin() {
        HeapState& state = header_->state;
        claim();
        value_of(edit_.declare(state));
        if (state == HeapState{}) state = {kHeapMagic, kFirstBlock, 0, {}};
        if (state.magic != kHeapMagic || state.frontier > region_.size())
            throw_error(Errc::invalid_argument, "the region holds other data than a heap");
        const uint64_t own[] = {tid_.birth.node.value, tid_.birth.incarnation, tid_.sequence};
        if (std::ranges::equal(own, state.freer)) return state;
        std::ranges::copy(own, state.freer);
        while (const uint64_t block = state.freed) {
            BlockHeader& header = free_block(block);
            state.freed = header.next;
            store(header.next, header_->free_lists[header.size_class]);
            store(header_->free_lists[header.size_class], block);
        }
        return state;
    }

    template <class T>
    void store(T& place, const T& value) {
        value_of(edit_.declare(place));
        place = value;
    }
    BlockHeader& header_at(uint64_t block) const {
        return *reinterpret_cast<BlockHeader*>(&region_[block]);
    }
    bool is_block(uint64_t block, bool is_free) const {
        return block >= kFirstBlock && block < header_->state.frontier && block % 16 == 0 &&
               header_at(block).tag == tag_of(block, is_free) &&
               header_at(block).size_class < kSizeClasses;
    }
    BlockHeader& free_block(uint64_t block) const {
        if (!is_block(block, true))
            throw_error(Errc::corrupt, "the header of " + describe(block) + " was overwritten");
        return header_at(block);
    }
    static std::string describe(uint64_t block) {
        return "the block at offset " +
               std::to_string(static_cast<int64_t>(block + sizeof(BlockHeader))) + " of the heap";
    }

    std::span<std::byte> region_;
    const HeapUser& user_;
    MemoryEdit& edit_;
    const Tid& tid_;
    HeapHeader* header_;
};

template <class Call>
auto call_heap(std::span<std::byte> region, const HeapUser& user, const Call& call) {
    auto result = services::caught([&] {
        HeapCall heap(region, user);
        return call(heap);
    });
    if (!result) user.edit.abandon();
    return result;
}

}  // namespace

Result<void*> RecoverableHeap::root(MemoryEdit& edit, size_t bytes) const {
    return call_heap(region_, {edit, edit.tid_, edit.memory_, edit.state_.get()},
                     [&](HeapCall& heap) { return heap.root(bytes); });
}
Result<void*> RecoverableHeap::allocate(MemoryEdit& edit, size_t bytes) const {
    return call_heap(
        region_, {edit, edit.tid_, edit.memory_, edit.state_.get()},
        [&](HeapCall& heap) -> void* { return heap.payload_of(heap.allocate(bytes)); });
}
Result<void> RecoverableHeap::free(MemoryEdit& edit, const void* block) const {
    if (block == nullptr) return {};
    return call_heap(region_, {edit, edit.tid_, edit.memory_, edit.state_.get()},
                     [&](HeapCall& heap) { heap.free(block); });
}

}  // namespace cinnabar

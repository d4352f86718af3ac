// RecoverableHeap: best fit among the free blocks, and otherwise the space after the frontier.
//
// All of its state is in the region and is changed by the caller's transaction, so an abort or a
// crash restores it with everything else. heap_blocks.hpp has the layout.
//
// free() only puts a block on a list. A transaction holds the heap until it ends, so the next one
// knows that the blocks on the list were freed by commits. It *releases* them: it joins each with
// its free neighbours, and enters the result in the tree or moves the frontier back.
#include <algorithm>
#include <cstddef>
#include <utility>

#include "base/interruption.hpp"
#include "cinnabar/memory.hpp"
#include "services/memory/free_tree.hpp"
#include "services/memory/heap_blocks.hpp"
#include "services/memory/memory_core.hpp"

namespace cinnabar {

namespace services {
namespace {

constexpr uint64_t kHeapBytesMin = 4096;
// A transaction releases more only as it frees blocks or needs space. Releasing logs more than
// freeing, so without a limit one large transaction could make every later one outgrow the log.
constexpr size_t kReleasesAtOnce = 1024;

// An edit with its private parts. `state` is null once the edit has ended.
struct HeapUser {
    MemoryEdit& edit;
    const Tid& tid;
    Memory* memory;
    EditState* state;
};

// One call of the heap. Errors are thrown.
class HeapCall {
  public:
    HeapCall(std::span<std::byte> region, const HeapUser& user)
        : region_(region), user_(user), blocks_(region, user.edit), tree_(blocks_) {
        if (region.size() < kHeapBytesMin)
            throw_error(Errc::invalid_argument, "a heap needs an open region of at least 4 KiB");
    }
    HeapCall(const HeapCall&) = delete;
    ~HeapCall() { is_interrupted = interruption_; }

    void* root(size_t bytes) {
        HeapRoot& root = blocks_.heap().root;
        value_of(user_.edit.lock_for_reading(&root, sizeof root));
        if (root.block == 0) {
            claim();
            value_of(user_.edit.declare(root));
            root = {allocate(bytes), bytes};
        }
        if (root.bytes != bytes || root.block < kFirstBlock || root.block > region_.size() ||
            bytes + kBlockHeaderBytes > region_.size() - root.block)
            throw_error(Errc::invalid_argument, "the heap has no root object of this size");
        return payload_of(root.block);
    }

    uint64_t allocate(size_t bytes) {
        begin();
        if (bytes > region_.size() - kFirstBlock - kBlockHeaderBytes) throw_no_room(bytes);
        const uint64_t needed =
            std::max(kBlockBytesMin, (kBlockHeaderBytes + bytes + kBlockAlignment - 1) /
                                         kBlockAlignment * kBlockAlignment);
        FreeTree::Block block = take(needed);
        for (; !block; block = take(needed))
            if (!release_up_to(kReleasesAtOnce)) throw_no_room(bytes);
        value_of(user_.edit.declare(&region_[block.position], kBlockHeaderBytes + bytes));
        blocks_.set_header(block.position, {block.bytes, BlockState::allocated});
        std::fill_n(payload_of(block.position), bytes, std::byte{0});
        return block.position;
    }

    void free(const void* payload) {
        begin();
        release_up_to(1);  // The list then never outgrows the frees of one transaction.
        const uint64_t block = reinterpret_cast<uintptr_t>(payload) -
                               reinterpret_cast<uintptr_t>(region_.data()) - kBlockHeaderBytes;
        const std::optional<BlockHeader> found = blocks_.find_header(block);
        if (found && found->state != BlockState::allocated)
            throw_error(Errc::invalid_argument, "double free of " + HeapBlocks::describe(block));
        if (!found || block >= state().frontier || block == blocks_.heap().root.block)
            throw_error(Errc::invalid_argument, "cannot free " + HeapBlocks::describe(block) +
                                                    ": it is not allocated, or is the root");
        const BlockHeader header = blocks_.header(block);
        blocks_.set_header(block,
                           {header.bytes, BlockState::freed, header.follows_free, state().freed});
        state().freed = block;
        if (state().first_of_freer == 0) state().first_of_freer = block;
    }

    std::byte* payload_of(uint64_t block) const { return &region_[block + kBlockHeaderBytes]; }

  private:
    HeapState& state() const { return blocks_.heap().state; }

    void claim() const {
        if (user_.state != nullptr) user_.memory->claim_heap(*user_.state, region_.data());
    }

    // Locks the heap. The first call of a transaction releases blocks that earlier ones have freed.
    void begin() {
        claim();
        value_of(user_.edit.declare(state()));
        is_interrupted = nullptr;  // The call could not be repeated after its first change.
        if (state() == HeapState{}) {
            state().magic = kHeapMagic2;
            state().frontier = kFirstBlock;
            tree_.create();
        }
        if (state().magic == kHeapMagic1) convert_version_1();
        if (state().magic != kHeapMagic2 || state().frontier > region_.size())
            throw_error(Errc::invalid_argument, "the region holds other data than a heap");
        if (state().frontier < kFirstBlock || state().frontier % kBlockAlignment != 0 ||
            state().freed > state().frontier || state().class_lists_left > ClassLists().size())
            throw_error(Errc::corrupt, "the start of the heap's region was overwritten");
        const Tid& tid = user_.tid;
        const std::array<uint64_t, 3> own{tid.birth.node.value, tid.birth.incarnation,
                                          tid.sequence};
        if (state().freer == own) return;
        state().freer = own;
        state().first_of_freer = 0;
        release_up_to(kReleasesAtOnce);
    }

    void convert_version_1() {
        ClassLists& lists = blocks_.heap().class_lists;
        value_of(user_.edit.declare(lists));
        constexpr size_t kOldLists =
            offsetof(HeapHeader, state) + offsetof(HeapState, first_of_freer);
        // The two places overlap.
        const auto* const old = reinterpret_cast<const uint64_t*>(&region_[kOldLists]);
        std::copy_backward(old, old + lists.size(), lists.end());
        state().magic = kHeapMagic2;
        state().freer = {};
        state().class_lists_left = lists.size();
        tree_.create();
    }

    // Returns space of at least this size that is neither in the tree nor unused any more, or none.
    FreeTree::Block take(uint64_t bytes) {
        const FreeTree::Block fit = tree_.best_fit(bytes);
        if (!fit) {
            if (bytes > region_.size() - state().frontier) return {};
            state().frontier += bytes;
            return {bytes, state().frontier - bytes};
        }
        tree_.remove(fit);
        if (fit.bytes - bytes < kBlockBytesMin) {
            set_follows_free(fit.position + fit.bytes, false);
            return fit;
        }
        tree_.insert({fit.bytes - bytes, fit.position + bytes});
        return {bytes, fit.position};
    }

    // Returns whether there was a block to release.
    bool release_up_to(size_t count_max) {
        size_t count = 0;
        for (; count < count_max; ++count) {
            const uint64_t block = unlink_releasable();
            if (block == 0) break;
            release(block);
        }
        return count > 0;
    }

    // Takes a block that an earlier transaction has freed off its list. Returns 0 if there is none.
    uint64_t unlink_releasable() {
        const auto pop = [&](uint64_t& list) {
            return list == 0 ? 0
                             : std::exchange(list, blocks_.header(list, BlockState::freed).link);
        };
        if (const uint64_t own = state().first_of_freer; own != 0) {
            BlockHeader header = blocks_.header(own, BlockState::freed);
            if (const uint64_t block = pop(header.link)) {
                blocks_.set_header(own, header);
                return block;
            }
        } else if (state().freed != 0) {
            return pop(state().freed);
        }
        for (uint64_t& left = state().class_lists_left; left > 0; --left)
            if (uint64_t& list = blocks_.heap().class_lists[left - 1]; list != 0) {
                value_of(user_.edit.declare(list));
                return pop(list);
            }
        return 0;
    }

    void release(uint64_t block) {
        const BlockHeader header = blocks_.header(block, BlockState::freed);
        uint64_t begin = block, end = block + header.bytes;
        if (header.follows_free) {
            begin = blocks_.free_block_before(block);
            tree_.remove({block - begin, begin});
        }
        if (end == state().frontier) {
            state().frontier = begin;
            return;
        }
        if (const BlockHeader next = blocks_.header(end); next.state == BlockState::free) {
            tree_.remove({next.bytes, end});
            end += next.bytes;
        } else {
            set_follows_free(end, true);
        }
        tree_.insert({end - begin, begin});
    }

    void set_follows_free(uint64_t block, bool follows_free) {
        BlockHeader header = blocks_.header(block);
        if (header.state == BlockState::free) HeapBlocks::throw_overwritten(block);
        header.follows_free = follows_free;
        blocks_.set_header(block, header);
    }

    [[noreturn]] static void throw_no_room(size_t bytes) {
        throw_error(Errc::no_memory, "the heap has no room for " + std::to_string(bytes) +
                                         " bytes: free blocks, or open it with a larger region");
    }

    const InterruptionHook interruption_ = is_interrupted;
    std::span<std::byte> region_;
    const HeapUser& user_;
    const HeapBlocks blocks_;
    const FreeTree tree_;
};

template <class Call>
auto call_heap(std::span<std::byte> region, const HeapUser& user, const Call& call) {
    auto result = caught([&] {
        HeapCall heap(region, user);
        return call(heap);
    });
    if (!result && result.error().code != Errc::cancelled) user.edit.abandon();
    return result;
}

}  // namespace
}  // namespace services

using services::call_heap;
using services::HeapCall;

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

// A node with a heap, and blocks that can be checked after a restart. Failures are thrown.
#pragma once

#include <random>

#include "cinnabar/memory.hpp"
#include "fixture.hpp"

namespace cinnabar::services_test {

// What the heap takes of its region, and what each block takes beside its rounded size.
inline constexpr size_t kHeapOverhead = 2048, kBlockOverhead = 16;

// The heap's root is a table of blocks. The content of each depends on its offset.
class BlockTable {
  public:
    BlockTable(std::span<std::byte> region, MemoryEdit& edit, size_t slots)
        : region_(region),
          heap_(region),
          edit_(edit),
          slots_(static_cast<Slot*>(must(heap_.root(edit, slots * sizeof(Slot)))), slots) {}

    void allocate(size_t index, size_t bytes) {
        auto* const block = static_cast<std::byte*>(must(heap_.allocate(edit_, bytes)));
        must(edit_.declare(slots_[index]));
        slots_[index] = {static_cast<uint64_t>(block - region_.data()), bytes};
        for (size_t at = 0; at < bytes; ++at) block[at] = content(slots_[index], at);
    }
    void free(size_t index) {
        require_intact(slots_[index]);
        must(heap_.free(edit_, &region_[slots_[index].offset]));
        must(edit_.declare(slots_[index]));
        slots_[index] = {};
    }
    // Each step frees the block of a random slot, or allocates one for it.
    void churn(std::mt19937_64& random, size_t steps, size_t bytes_max) {
        for (; steps > 0; --steps)
            if (const size_t index = random() % slots_.size(); slots_[index].offset != 0)
                free(index);
            else
                allocate(index, random() % bytes_max);
    }
    void free_all() {
        for (size_t index = 0; index < slots_.size(); ++index)
            if (slots_[index].offset != 0) free(index);
    }
    // Allocates all but the table as one block. Version 1 rounded the table up by at most a
    // quarter.
    void allocate_the_rest() {
        allocate(0,
                 region_.size() - kHeapOverhead - slots_.size_bytes() * 5 / 4 - 3 * kBlockOverhead);
    }

    size_t count_intact() const {
        size_t count = 0;
        for (const Slot& slot : slots_) {
            require_intact(slot);
            count += slot.offset != 0 ? 1 : 0;
        }
        return count;
    }
    std::string text() const {
        std::string all = std::to_string(count_intact()) + " blocks:";
        for (const Slot& slot : slots_) all += " " + std::to_string(slot.offset);
        return all;
    }

  private:
    struct Slot {
        uint64_t offset, bytes;
    };
    static std::byte content(const Slot& slot, size_t at) {
        return static_cast<std::byte>(slot.offset / 16 + at);
    }
    void require_intact(const Slot& slot) const {
        for (size_t at = 0; at < slot.bytes; ++at)
            if (region_[slot.offset + at] != content(slot, at))
                throw std::runtime_error("wrong content at " + std::to_string(slot.offset + at));
    }

    std::span<std::byte> region_;
    RecoverableHeap heap_;
    MemoryEdit& edit_;
    std::span<Slot> slots_;
};

struct OpenHeap {
    OpenHeap(const std::filesystem::path& folder, MemoryOptions options)
        : memory("heap", std::move(options)),
          node(must(Node::open(folder / "pool", {.services = {&memory}}))) {}

    void commit_on_table(size_t slots, const std::function<void(BlockTable&)>& change) {
        must(memory.commit_alone(*node, [&](MemoryEdit& edit) {
            BlockTable table(memory.region(), edit, slots);
            change(table);
            return Result<void>();
        }));
    }

    RecoverableMemory memory;
    std::unique_ptr<Node> node;
};

}  // namespace cinnabar::services_test

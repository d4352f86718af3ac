// The free blocks of a RecoverableHeap, in the order of size and then position. Errors are thrown.
//
// It is a treap (Seidel and Aragon) whose links are in the blocks, as heap_blocks.hpp shows. A
// block's priority is its scrambled position, and is lower than its parent's. On average, a call
// reads a logarithmic number of blocks and changes a constant number of links. The second matters
// more, because each change is locked and logged.
#pragma once

#include <cstdint>
#include <tuple>

#include "services/memory/heap_blocks.hpp"

namespace cinnabar::services {

class FreeTree {
  public:
    struct Block {
        uint64_t bytes = 0, position = 0;
        explicit operator bool() const { return position != 0; }
        bool operator==(const Block&) const = default;
        bool operator<(const Block& other) const {
            return std::tie(bytes, position) < std::tie(other.bytes, other.position);
        }
    };

    explicit FreeTree(const HeapBlocks& blocks) : blocks_(blocks) {}

    // Makes an empty tree.
    void create() const;
    // Returns the first block that has at least this size, or none.
    Block best_fit(uint64_t bytes) const;
    // Also writes the block's header and its last word.
    void insert(Block block) const;
    void remove(Block block) const;

  private:
    // A link is named by the position of its word.
    Block follow(uint64_t link) const;

    const HeapBlocks& blocks_;
};

}  // namespace cinnabar::services

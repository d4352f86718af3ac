// The stored layout of a RecoverableHeap, and checked access to its blocks. Errors are thrown.
//
// The region starts with a HeapHeader. Blocks follow each other from kFirstBlock to the frontier,
// and the rest is unused. A position is an offset from the region's start, and 0 is none. A block
// is a multiple of 16 bytes, and at least 32. The heap's data in it is made of sealed words, each
// of which has a value of 46 bits, a checksum of 17 bits over the value and its position, and a 1.
//
//   word   allocated        freed                    free
//   0      size and flags   size and flags           size and flags
//   1      0                the next freed block     the left child in the FreeTree
//   2      the program's    the program's            the right child
//   last   the program's    the program's            the size
//
// A block is *freed* by the program, and becomes *free* when a later transaction releases it. No
// free block is next to another one or to the frontier. A header that a join has made obsolete may
// remain, but it never says `allocated`.
//
// Version 1 (release 0.2.0) has only allocated and freed blocks. Word 0 is a tag and a size class
// of 32 bits each, and word 1 is not sealed. Such headers stay valid in version 2 until they are
// rewritten, so a conversion changes only the HeapHeader. Release 0.2.0 refuses the new magic.
#pragma once

#include <array>
#include <cstdint>
#include <optional>
#include <span>
#include <string>

#include "cinnabar/memory.hpp"

namespace cinnabar::services {

inline constexpr uint64_t kHeapMagic1 = 0x31'70'61'65'68'62'6E'63;  // "cnbheap1"
inline constexpr uint64_t kHeapMagic2 = 0x32'70'61'65'68'62'6E'63;  // "cnbheap2"
inline constexpr uint64_t kFirstBlock = 2048;
inline constexpr uint64_t kBlockAlignment = 16, kBlockHeaderBytes = 16, kBlockBytesMin = 32;

// Version 1 has a list of reusable blocks for each size class.
using ClassLists = std::array<uint64_t, 168>;

struct HeapRoot {
    uint64_t block, bytes;
};
// A transaction locks the heap by declaring this. In version 1, the ClassLists follow `freer`.
struct HeapState {
    uint64_t magic, frontier;
    uint64_t freed;                 // The list of freed blocks, with the newest first.
    std::array<uint64_t, 3> freer;  // The Tid of the last transaction that has used the heap.
    uint64_t first_of_freer;        // The first block that it has freed. Later ones are its too.
    uint64_t tree;                  // The root of the FreeTree, as a sealed word.
    uint64_t class_lists_left;      // The lists from this index on are empty.
    friend bool operator==(const HeapState&, const HeapState&) = default;
};
struct HeapHeader {
    HeapRoot root;
    HeapState state;
    ClassLists class_lists;  // Their blocks count as freed.
};
static_assert(sizeof(HeapHeader) <= kFirstBlock);

// No state is 0, so that a link or a size is never taken for word 0 of a header.
enum class BlockState : uint8_t { allocated = 1, freed = 2, free = 3 };

struct BlockHeader {
    uint64_t bytes;  // It includes the header.
    BlockState state;
    bool follows_free = false;  // The block before it is free, so that one's last word is its size.
    uint64_t link = 0;          // Word 1.
};

// A bijection whose results look random. It is part of the stored layout.
uint64_t scramble_position(uint64_t position);

// Every store is declared in the edit.
class HeapBlocks {
  public:
    HeapBlocks(std::span<std::byte> region, MemoryEdit& edit) : region_(region), edit_(edit) {}

    HeapHeader& heap() const { return *reinterpret_cast<HeapHeader*>(region_.data()); }

    // Returns nothing if the position has no intact header. It may be beyond the frontier.
    std::optional<BlockHeader> find_header(uint64_t block) const;
    // These throw `corrupt` unless the block is intact, and in the state if one is given.
    BlockHeader header(uint64_t block) const;
    BlockHeader header(uint64_t block, BlockState state) const;
    // Returns the position of the free block that ends at `end`.
    uint64_t free_block_before(uint64_t end) const;
    void set_header(uint64_t block, const BlockHeader& header) const;
    // Writes all words of a free block, with no children.
    void make_free(uint64_t block, uint64_t bytes) const;

    // Throws `corrupt` if the seal is broken.
    uint64_t word(uint64_t position) const;
    void set_word(uint64_t position, uint64_t value) const;

    static std::string describe(uint64_t block);
    [[noreturn]] static void throw_overwritten(uint64_t block);

  private:
    uint64_t& raw(uint64_t position) const;

    std::span<std::byte> region_;
    MemoryEdit& edit_;
};

}  // namespace cinnabar::services

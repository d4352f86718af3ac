#include "services/memory/free_tree.hpp"

#include <cstddef>

namespace cinnabar::services {

namespace {

constexpr uint64_t kRootLink = offsetof(HeapHeader, state) + offsetof(HeapState, tree);

uint64_t left_link(FreeTree::Block block) {
    return block.position + 8;
}
uint64_t right_link(FreeTree::Block block) {
    return block.position + 16;
}
uint64_t owner_of_link(uint64_t link) {
    return (link - 8) / kBlockAlignment * kBlockAlignment;
}
bool has_higher_priority(uint64_t position, uint64_t other) {
    return scramble_position(position) > scramble_position(other);
}

}  // namespace

// The check of the priorities also ends every walk through a corrupt tree.
FreeTree::Block FreeTree::follow(uint64_t link) const {
    const uint64_t child = blocks_.word(link);
    if (child == 0) return {};
    if (link != kRootLink && !has_higher_priority(owner_of_link(link), child))
        HeapBlocks::throw_overwritten(owner_of_link(link));
    return {blocks_.header(child, BlockState::free).bytes, child};
}

void FreeTree::create() const {
    blocks_.set_word(kRootLink, 0);
}

FreeTree::Block FreeTree::best_fit(uint64_t bytes) const {
    Block best;
    for (Block at = follow(kRootLink); at;) {
        if (at.bytes >= bytes) best = at;
        at = follow(at.bytes >= bytes ? left_link(at) : right_link(at));
    }
    return best;
}

void FreeTree::insert(Block block) const {
    uint64_t link = kRootLink;
    Block at = follow(link);
    while (at && has_higher_priority(at.position, block.position)) {
        link = block < at ? left_link(at) : right_link(at);
        at = follow(link);
    }
    blocks_.make_free(block.position, block.bytes);
    blocks_.set_word(link, block.position);
    // The subtree that the block has displaced is split into its two children.
    uint64_t smaller = left_link(block), larger = right_link(block);
    while (at) {
        uint64_t& side = at < block ? smaller : larger;
        blocks_.set_word(side, at.position);
        side = at < block ? right_link(at) : left_link(at);
        at = follow(side);
    }
    blocks_.set_word(smaller, 0);
    blocks_.set_word(larger, 0);
}

void FreeTree::remove(Block block) const {
    uint64_t link = kRootLink;
    for (Block at = follow(link); at != block; at = follow(link)) {
        if (!at) HeapBlocks::throw_overwritten(block.position);
        link = block < at ? left_link(at) : right_link(at);
    }
    // Its two children are merged into its place.
    Block smaller = follow(left_link(block)), larger = follow(right_link(block));
    while (smaller && larger) {
        const bool takes_smaller = has_higher_priority(smaller.position, larger.position);
        Block& taken = takes_smaller ? smaller : larger;
        blocks_.set_word(link, taken.position);
        link = takes_smaller ? right_link(taken) : left_link(taken);
        taken = follow(link);
    }
    blocks_.set_word(link, smaller ? smaller.position : larger.position);
}

}  // namespace cinnabar::services

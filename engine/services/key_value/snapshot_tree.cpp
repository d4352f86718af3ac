#include "services/key_value/snapshot_tree.hpp"

#include <array>
#include <memory>
#include <optional>
#include <utility>

#include "base/check.hpp"

namespace cinnabar::services {

namespace {

// A merged node keeps some room, so that the next put does not split it again.
constexpr uint32_t kMergedSizeMax = TreeNode::kWidth * 3 / 4;

// A smaller tree is likely to be in the processor's cache.
constexpr uint64_t kRowsInCacheMax = 8192;

struct FreeBlock {
    void operator()(Block* block) const { ::operator delete(block); }
};
// It is not in the tree yet.
template <class T>
using NewBlock = std::unique_ptr<T, FreeBlock>;

// NOLINTNEXTLINE(misc-no-recursion): the depth is logarithmic.
void free_subtree(TreeNode* node) {
    for (uint32_t i = 0; i < node->size(); ++i) {
        ::operator delete(node->row(i));
        if (!node->is_leaf()) free_subtree(node->child(i));
    }
    ::operator delete(node);
}

struct TreeTotals {
    uint64_t rows = 0, bytes = 0;
    std::optional<uint32_t> leaf_depth;
};

// The keys lie between two separators, of which either may be null.
// NOLINTNEXTLINE(misc-no-recursion): the depth is logarithmic.
void check_subtree(const TreeNode& node, const Row* low, const Row* high, uint32_t depth,
                   TreeTotals& totals) {
    node.check();
    for (uint32_t i = 0; i < node.size(); ++i) {
        const Row* const row = node.row(i);
        CNB_CHECK(row == nullptr || low == nullptr || low->key() <= row->key(), {"depth", depth});
        CNB_CHECK(row == nullptr || high == nullptr || row->key() < high->key(), {"depth", depth});
        if (node.is_leaf()) {
            CNB_CHECK(row != nullptr && depth == totals.leaf_depth.value_or(depth));
            totals = {totals.rows + 1, totals.bytes + row->key().size() + row->value().size(),
                      depth};
            continue;
        }
        check_subtree(*node.child(i), i == 0 ? low : row,
                      i + 1 == node.size() ? high : node.row(i + 1), depth + 1, totals);
    }
}

}  // namespace

const Row* find_row(const TreeNode* root, std::string_view key) {
    if (root == nullptr) return nullptr;
    const TreeNode* node = root;
    while (!node->is_leaf()) node = node->child(node->child_for(key));
    const TreeNode::Place place = node->search(key);
    return place.is_equal ? node->row(place.index) : nullptr;
}

SnapshotTree::~SnapshotTree() {
    if (root_ != nullptr) free_subtree(root_);
}

void SnapshotTree::check() const {
    TreeTotals totals;
    if (root_ != nullptr) check_subtree(*root_, nullptr, nullptr, 0, totals);
    CNB_CHECK(totals.rows == rows_, {"found", totals.rows}, {"counted", rows_});
    CNB_CHECK(totals.bytes == bytes_, {"found", totals.bytes}, {"counted", bytes_});
}

// All paths are walked one level at a time.
void SnapshotTree::prefetch_paths(std::span<const std::string_view> keys) const {
    CNB_CHECK(keys.size() <= kPrefetchedPathsMax);
    if (keys.size() < 2 || rows_ < kRowsInCacheMax) return;
    std::array<const TreeNode*, kPrefetchedPathsMax> nodes{};
    nodes.fill(root_);
    while (!nodes[0]->is_leaf())
        for (size_t i = 0; i < keys.size(); ++i) {
            nodes[i] = nodes[i]->child(nodes[i]->child_for(keys[i]));
            prefetch(nodes[i], sizeof(TreeNode));
        }
    for (size_t i = 0; i < keys.size(); ++i) nodes[i]->prefetch_row_of(keys[i]);
}

// Returns a node that may be changed. The caller owns the parent, which has the link.
TreeNode& SnapshotTree::own(TreeNode*& link) {
    if (generations_.is_shared(*link))
        retire(std::exchange(link, link->copy(generations_.current())));
    return *link;
}

void SnapshotTree::retire(Block* block) {
    if (block != nullptr) generations_.retire(block);
}

// --- Putting ------------------------------------------------------------------------------------

void SnapshotTree::put(std::string_view key, std::string_view value) {
    TreeNode* leaf = nullptr;
    TreeNode::Place place{0, false};
    if (root_ != nullptr) {
        leaf = &own(root_);
        while (!leaf->is_leaf()) leaf = &own(leaf->child(leaf->child_for(key)));
        place = leaf->search(key);
        if (place.is_equal) return overwrite(*leaf, place.index, value);
    }
    NewBlock<Row> row(Row::make(generations_.current(), key, value));
    if (leaf == nullptr) {
        leaf = root_ = TreeNode::make(generations_.current(), true);
    } else if (leaf->is_full()) {
        leaf = &make_room_for(key);
        place = leaf->search(key);
    }
    leaf->insert(place.index, row.release(), nullptr);
    ++rows_;
    bytes_ += key.size() + value.size();
}

void SnapshotTree::overwrite(TreeNode& leaf, uint32_t index, std::string_view value) {
    Row* const old = leaf.row(index);
    if (old->value().size() == value.size() && !generations_.is_shared(*old))
        return old->overwrite(value);
    leaf.replace(index, Row::make(generations_.current(), old->key(), value));
    bytes_ = bytes_ - old->value().size() + value.size();
    retire(old);
}

// Splits the full nodes on the path to the key, which the caller owns, and returns the leaf. It
// works from the top, so the tree is whole after each split.
TreeNode& SnapshotTree::make_room_for(std::string_view key) {
    if (root_->is_full()) {
        NewBlock<TreeNode> above(TreeNode::make(generations_.current(), false));
        above->insert(0, nullptr, root_);
        split_child(*above, 0, key);
        root_ = above.release();
    }
    TreeNode* node = root_;
    while (!node->is_leaf()) {
        if (const uint32_t index = node->child_for(key); node->child(index)->is_full())
            split_child(*node, index, key);
        node = node->child(node->child_for(key));
    }
    return *node;
}

void SnapshotTree::split_child(TreeNode& parent, uint32_t index, std::string_view key) {
    constexpr uint32_t kWidth = TreeNode::kWidth;
    TreeNode& left = *parent.child(index);
    CNB_CHECK(!generations_.is_shared(parent) && !generations_.is_shared(left));
    // Ascending keys leave full nodes.
    const uint32_t kept = left.row(kWidth - 1)->key() < key ? kWidth - 1 : kWidth / 2;
    NewBlock<TreeNode> right(TreeNode::make(generations_.current(), left.is_leaf()));
    Row* const copied =
        left.is_leaf() ? Row::make(generations_.current(), left.row(kept)->key(), {}) : nullptr;
    Row* const given_up = left.split(kept, *right);
    parent.insert(index + 1, left.is_leaf() ? copied : given_up, right.release());
}

// --- Erasing ------------------------------------------------------------------------------------

void SnapshotTree::erase(std::string_view key) {
    if (find_row(root_, key) == nullptr) return;
    erase_below(own(root_), key);
    while (root_ != nullptr && root_->size() < (root_->is_leaf() ? 1U : 2U))
        retire(std::exchange(root_, root_->size() == 0 ? nullptr : root_->child(0)));
}

// Only the way down allocates, and it changes no row.
// NOLINTNEXTLINE(misc-no-recursion): the depth is logarithmic.
void SnapshotTree::erase_below(TreeNode& node, std::string_view key) {
    if (!node.is_leaf()) {
        const uint32_t index = node.child_for(key);
        erase_below(own(node.child(index)), key);
        return shrink_child(node, index);
    }
    const TreeNode::Place place = node.search(key);
    CNB_CHECK(place.is_equal && rows_ > 0);
    Row* const row = node.remove(place.index);
    --rows_;
    bytes_ -= key.size() + row->value().size();
    retire(row);
}

// Removes the child if it is empty, or merges a neighbour into it if both are small.
void SnapshotTree::shrink_child(TreeNode& parent, uint32_t index) {
    TreeNode* const child = parent.child(index);
    if (child->size() == 0) {
        retire(parent.remove(index));
        return retire(child);
    }
    for (const bool is_left : {true, false}) {
        if (is_left ? index == 0 : index + 1 == parent.size()) continue;
        TreeNode* const neighbour = parent.child(is_left ? index - 1 : index + 1);
        if (child->size() + neighbour->size() > kMergedSizeMax) continue;
        const uint32_t right = is_left ? index : index + 1;
        Row* const separator = parent.remove(right);
        parent.child(right - 1) = child;
        child->absorb(*neighbour, is_left, separator);
        if (child->is_leaf()) retire(separator);
        return retire(neighbour);
    }
}

}  // namespace cinnabar::services

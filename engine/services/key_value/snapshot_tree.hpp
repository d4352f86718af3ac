// An ordered map of byte strings, whose snapshots cost constant time and are read without a lock.
//
// It is a B+ tree that copies a node before it changes one that a snapshot can see
// (generations.hpp). No node is empty, and a node that has shrunk is merged with a small neighbour.
//
// One thread at a time calls the methods and constructs a Version. Any thread may read or destroy a
// Version, and all of them end before the tree. If a call throws std::bad_alloc, the map has the
// same rows as before.
#pragma once

#include <cstdint>
#include <span>
#include <string_view>

#include "services/key_value/generations.hpp"
#include "services/key_value/tree_node.hpp"

namespace cinnabar::services {

// Returns null if the tree does not have the key. An empty tree has no root.
const Row* find_row(const TreeNode* root, std::string_view key);

class SnapshotTree {
  public:
    static constexpr size_t kPrefetchedPathsMax = 8;
    struct Version {
        explicit Version(SnapshotTree& tree) : root(tree.root_), pin(tree.generations_) {}

        const TreeNode* const root;
        Generations::Pin pin;
    };

    SnapshotTree() = default;
    SnapshotTree(const SnapshotTree&) = delete;
    SnapshotTree& operator=(const SnapshotTree&) = delete;
    ~SnapshotTree();

    // It is valid until the next change.
    const TreeNode* root() const { return root_; }
    // Loads what changes of these keys will visit, so that their cache misses overlap.
    void prefetch_paths(std::span<const std::string_view> keys) const;
    void put(std::string_view key, std::string_view value);
    void erase(std::string_view key);

    uint64_t rows() const { return rows_; }
    // These are the bytes of the keys and the values.
    uint64_t bytes() const { return bytes_; }
    Generations::Usage versions() { return generations_.usage(); }
    // Visits the whole tree, and aborts the process if an invariant does not hold.
    void check() const;

  private:
    TreeNode& own(TreeNode*& link);
    TreeNode& make_room_for(std::string_view key);
    void split_child(TreeNode& parent, uint32_t index, std::string_view key);
    void overwrite(TreeNode& leaf, uint32_t index, std::string_view value);
    void erase_below(TreeNode& node, std::string_view key);
    void shrink_child(TreeNode& parent, uint32_t index);
    void retire(Block* block);

    Generations generations_;
    TreeNode* root_ = nullptr;
    uint64_t rows_ = 0, bytes_ = 0;
};

}  // namespace cinnabar::services

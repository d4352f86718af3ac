// The rows and nodes of a SnapshotTree, and the operations within one node. Only make() and copy()
// allocate. A node does not own what it points to, because its copies point there too.
#pragma once

#include <array>
#include <cstdint>
#include <string_view>

#include "services/key_value/generations.hpp"

namespace cinnabar::services {

// It may reach beyond the block, which is harmless.
inline void prefetch(const Block* block, size_t bytes) {
    constexpr size_t kLineBytes = 64;
    for (size_t at = 0; at < bytes; at += kLineBytes)
        __builtin_prefetch(reinterpret_cast<const char*>(block) + at);
}

// The bytes of its key and its value follow it.
class Row : public Block {
  public:
    static Row* make(uint64_t born, std::string_view key, std::string_view value);

    std::string_view key() const { return {bytes(), key_bytes_}; }
    std::string_view value() const { return {bytes() + key_bytes_, value_bytes_}; }
    // The new value has the length of the old one.
    void overwrite(std::string_view value);

  private:
    Row(uint64_t generation, std::string_view key, std::string_view value);
    const char* bytes() const { return reinterpret_cast<const char*>(this + 1); }
    char* bytes() { return reinterpret_cast<char*>(this + 1); }

    uint32_t key_bytes_, value_bytes_;
};

// An entry of a leaf is a row. An entry of an inner node is a child, and a separator: a row without
// a value, whose key is the least that the child may have. The first child has no separator.
class TreeNode : public Block {
  public:
    static constexpr uint32_t kWidth = 32;
    struct Place {
        uint32_t index;  // It is that of the first key that is not smaller.
        bool is_equal;
    };

    static TreeNode* make(uint64_t born, bool is_leaf);
    TreeNode* copy(uint64_t generation) const;

    bool is_leaf() const { return is_leaf_; }
    uint32_t size() const { return size_; }
    bool is_full() const { return size_ == kWidth; }
    Row* row(uint32_t index) const { return rows_[index]; }
    const TreeNode* child(uint32_t index) const { return children()[index]; }
    TreeNode*& child(uint32_t index) { return children()[index]; }

    Place search(std::string_view key) const;
    uint32_t child_for(std::string_view key) const;
    void prefetch_row_of(std::string_view key) const;

    void insert(uint32_t index, Row* row, TreeNode* child);
    // The new row has the key of the old one.
    void replace(uint32_t index, Row* row) { rows_[index] = row; }
    // Returns the row or the separator that the node no longer has, if there is one.
    Row* remove(uint32_t index);
    // Moves the entries from this index on to an empty node. An inner node gives up a separator for
    // that, and returns it.
    Row* split(uint32_t index, TreeNode& right);
    // Adds the entries of a neighbour. Inner nodes take the separator that was between the two.
    void absorb(const TreeNode& neighbour, bool is_left, Row* separator);
    // Aborts the process if the keys are out of order, or their heads are wrong.
    void check() const;

  private:
    TreeNode(uint64_t generation, bool is_leaf) : Block{generation}, is_leaf_(is_leaf) {}
    static size_t bytes_of(bool is_leaf);
    // The children follow an inner node.
    TreeNode** children() { return reinterpret_cast<TreeNode**>(this + 1); }
    TreeNode* const* children() const { return reinterpret_cast<TreeNode* const*>(this + 1); }
    uint32_t first_key() const { return is_leaf_ ? 0 : 1; }
    uint64_t head_of(std::string_view key) const;
    uint32_t first_with(uint64_t head) const;
    void compute_heads();
    void move_entries(const TreeNode& from, uint32_t begin, uint32_t end, uint32_t to);

    uint16_t size_ = 0;
    bool is_leaf_;
    uint32_t prefix_bytes_ = 0;  // All keys of the node begin with the same so many bytes.
    // These are the next eight bytes of each key, so that a search seldom visits a row.
    std::array<uint64_t, kWidth> heads_ = {};
    std::array<Row*, kWidth> rows_ = {};
};

}  // namespace cinnabar::services

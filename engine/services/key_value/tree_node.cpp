#include "services/key_value/tree_node.hpp"

#include <algorithm>
#include <bit>
#include <cstring>
#include <new>
#include <utility>

#include "base/check.hpp"

namespace cinnabar::services {

Row::Row(uint64_t generation, std::string_view key, std::string_view value)
    : Block{generation},
      key_bytes_(static_cast<uint32_t>(key.size())),
      value_bytes_(static_cast<uint32_t>(value.size())) {
    value.copy(bytes() + key.copy(bytes(), key.size()), value.size());
}

Row* Row::make(uint64_t born, std::string_view key, std::string_view value) {
    CNB_CHECK(key.size() <= UINT32_MAX && value.size() <= UINT32_MAX);
    return new (::operator new(sizeof(Row) + key.size() + value.size())) Row(born, key, value);
}

void Row::overwrite(std::string_view value) {
    CNB_CHECK(value.size() == value_bytes_, {"bytes", value.size()});
    value.copy(bytes() + key_bytes_, value.size());
}

size_t TreeNode::bytes_of(bool is_leaf) {
    return sizeof(TreeNode) + (is_leaf ? 0 : sizeof(std::array<TreeNode*, kWidth>));
}

TreeNode* TreeNode::make(uint64_t born, bool is_leaf) {
    return new (::operator new(bytes_of(is_leaf))) TreeNode(born, is_leaf);
}

TreeNode* TreeNode::copy(uint64_t generation) const {
    auto* const node = new (::operator new(bytes_of(is_leaf_))) TreeNode(*this);
    node->born = generation;
    if (!is_leaf_) std::copy_n(children(), size_, node->children());
    return node;
}

// --- Searching ----------------------------------------------------------------------------------

// A short key is padded with zeros, so keys with equal heads must still be compared.
uint64_t TreeNode::head_of(std::string_view key) const {
    static_assert(std::endian::native == std::endian::little);
    uint64_t word = 0;
    if (key.size() >= prefix_bytes_ + sizeof word)
        std::memcpy(&word, key.data() + prefix_bytes_, sizeof word);
    else if (key.size() > prefix_bytes_)
        std::memcpy(&word, key.data() + prefix_bytes_, key.size() - prefix_bytes_);
    return __builtin_bswap64(word);
}

// Returns the index of the first head that is not smaller. Unlike a binary search, this has no
// branch to mispredict, and its cache misses overlap.
uint32_t TreeNode::first_with(uint64_t head) const {
    uint32_t index = first_key();
    for (uint32_t i = first_key(); i < size_; ++i) index += static_cast<uint32_t>(heads_[i] < head);
    return index;
}

void TreeNode::prefetch_row_of(std::string_view key) const {
    constexpr size_t kRowBytes = 192;  // Reading the row's length would cost the miss.
    if (const uint32_t index = first_with(head_of(key)); index < size_)
        prefetch(rows_[index], kRowBytes);
}

TreeNode::Place TreeNode::search(std::string_view key) const {
    uint32_t index = first_key();
    if (prefix_bytes_ != 0 && index < size_) {
        const std::string_view prefix(rows_[index]->key().data(), prefix_bytes_);
        if (const int order = key.substr(0, prefix_bytes_).compare(prefix); order != 0)
            return {order < 0 ? index : size_, false};
    }
    const uint64_t head = head_of(key);
    for (index = first_with(head); index < size_ && heads_[index] == head; ++index)
        if (const int order = rows_[index]->key().compare(key); order >= 0)
            return {index, order == 0};
    return {index, false};
}

uint32_t TreeNode::child_for(std::string_view key) const {
    const Place place = search(key);
    return place.is_equal ? place.index : place.index - 1;
}

// --- Changing -----------------------------------------------------------------------------------

// Short keys fit into their heads. A prefix would only make each search visit a row.
void TreeNode::compute_heads() {
    if (first_key() >= size_) return;
    const std::string_view low = rows_[first_key()]->key(), high = rows_[size_ - 1]->key();
    const auto common = static_cast<uint32_t>(std::ranges::mismatch(low, high).in1 - low.begin());
    prefix_bytes_ = high.size() <= sizeof(uint64_t) ? 0 : common;
    for (uint32_t i = first_key(); i < size_; ++i) heads_[i] = head_of(rows_[i]->key());
}

void TreeNode::move_entries(const TreeNode& from, uint32_t begin, uint32_t end, uint32_t to) {
    CNB_CHECK(from.is_leaf_ == is_leaf_ && begin <= end && to + (end - begin) <= kWidth);
    // The two ranges overlap if they are in one node.
    const auto move = [&](auto* target, const auto* source) {
        if (to < begin)
            std::copy(source + begin, source + end, target + to);
        else
            std::copy_backward(source + begin, source + end, target + to + (end - begin));
    };
    move(heads_.data(), from.heads_.data());
    move(rows_.data(), from.rows_.data());
    if (!is_leaf_) move(children(), from.children());
}

void TreeNode::insert(uint32_t index, Row* row, TreeNode* child) {
    CNB_CHECK((row == nullptr) == (index < first_key()) && (child == nullptr) == is_leaf_);
    const bool has_prefix =
        row != nullptr && first_key() < size_ &&
        (prefix_bytes_ == 0 ||
         row->key().starts_with(rows_[first_key()]->key().substr(0, prefix_bytes_)));
    move_entries(*this, index, size_, index + 1);
    ++size_;
    rows_[index] = row;
    if (!is_leaf_) children()[index] = child;
    if (has_prefix)
        heads_[index] = head_of(row->key());
    else
        compute_heads();
}

Row* TreeNode::remove(uint32_t index) {
    Row* const removed = rows_[index];
    move_entries(*this, index + 1, size_, index);
    --size_;
    return index < first_key() ? std::exchange(rows_[0], nullptr) : removed;
}

Row* TreeNode::split(uint32_t index, TreeNode& right) {
    CNB_CHECK(index > 0 && index < size_ && right.size_ == 0, {"index", index});
    right.move_entries(*this, index, size_, 0);
    right.size_ = static_cast<uint16_t>(size_ - index);
    size_ = static_cast<uint16_t>(index);
    compute_heads();
    right.compute_heads();
    return is_leaf_ ? nullptr : std::exchange(right.rows_[0], nullptr);
}

void TreeNode::absorb(const TreeNode& neighbour, bool is_left, Row* separator) {
    const uint32_t border = is_left ? neighbour.size_ : size_;
    if (is_left) move_entries(*this, 0, size_, border);
    move_entries(neighbour, 0, neighbour.size_, is_left ? 0 : border);
    size_ = static_cast<uint16_t>(size_ + neighbour.size_);
    if (!is_leaf_) rows_[border] = separator;
    compute_heads();
}

void TreeNode::check() const {
    CNB_CHECK(size_ > 0 && size_ <= kWidth, {"size", size_});
    CNB_CHECK(is_leaf_ || rows_[0] == nullptr);
    for (uint32_t i = first_key(); i < size_; ++i) {
        const std::string_view key = rows_[i]->key();
        CNB_CHECK(i == first_key() || rows_[i - 1]->key() < key, {"index", i});
        CNB_CHECK(key.size() >= prefix_bytes_ && heads_[i] == head_of(key), {"index", i});
        CNB_CHECK(rows_[first_key()]->key().starts_with(key.substr(0, prefix_bytes_)));
    }
}

}  // namespace cinnabar::services

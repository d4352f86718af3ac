#include "services/key_value/cursors.hpp"

namespace cinnabar::services {

namespace {

int place_of(std::string_view key, const TreeNode& leaf) {
    return static_cast<int>(leaf.search(key).index);
}

}  // namespace

// NOLINTNEXTLINE(cppcoreguidelines-pro-type-member-init): the path is filled as it grows.
TreeCursor::TreeCursor(const TreeNode* root, const KeyRange& keys, bool is_reverse)
    : keys_(keys), step_(is_reverse ? -1 : 1) {
    if (root == nullptr) return;
    const std::string* const start = !is_reverse ? &keys.begin : keys.end ? &*keys.end : nullptr;
    const TreeNode* node = root;
    while (!node->is_leaf())
        node = &descend(
            *node, start != nullptr ? static_cast<int>(node->child_for(*start)) : first_in(*node));
    const int index =
        start != nullptr ? place_of(*start, *node) - (is_reverse ? 1 : 0) : first_in(*node);
    if (!enter(*node, index)) enter_next_leaf();
}

int TreeCursor::first_in(const TreeNode& node) const {
    return is_reverse() ? static_cast<int>(node.size()) - 1 : 0;
}

const TreeNode& TreeCursor::descend(const TreeNode& node, int index) {
    CNB_CHECK(depth_ < kDepthMax);
    path_[depth_++] = {&node, index};
    return *node.child(static_cast<uint32_t>(index));
}

bool TreeCursor::enter(const TreeNode& leaf, int index) {
    leaf_ = &leaf;
    index_ = index;
    if (is_reverse())
        stop_ = place_of(keys_.begin, leaf) - 1;
    else
        stop_ = keys_.end ? place_of(*keys_.end, leaf) : static_cast<int>(leaf.size());
    if ((stop_ - index_) * step_ <= 0) return false;
    fetch_row();
    return true;
}

// No node is empty, so the range has ended if the next leaf has none of its rows.
void TreeCursor::enter_next_leaf() {
    row_ = nullptr;
    if (has(*leaf_, stop_)) return;
    while (depth_ > 0) {
        const auto [parent, index] = path_[--depth_];
        if (!has(*parent, index + step_)) continue;
        const TreeNode* node = &descend(*parent, index + step_);
        while (!node->is_leaf()) node = &descend(*node, first_in(*node));
        enter(*node, first_in(*node));
        return;
    }
}

}  // namespace cinnabar::services

#include "services/key_value/cursors.hpp"

#include "base/check.hpp"

namespace cinnabar::services {

// NOLINTNEXTLINE(cppcoreguidelines-pro-type-member-init): the path is filled as it grows.
TreeCursor::TreeCursor(const TreeNode* root, const KeyRange& keys, bool is_reverse)
    : keys_(keys), step_(is_reverse ? UINT32_MAX : 1) {
    if (root == nullptr) return;
    if (is_reverse && !keys.end) {
        descend_to(root, root->size() - 1);
    } else {
        const std::string_view start = is_reverse ? *keys.end : keys.begin;
        const TreeNode* node = root;
        for (; !node->is_leaf(); node = node->child(path_[depth_ - 1].index))
            descend_to(node, node->child_for(start));
        descend_to(node, node->search(start).index - (is_reverse ? 1 : 0));
    }
    settle();
}

void TreeCursor::descend_to(const TreeNode* node, uint32_t index) {
    CNB_CHECK(depth_ < kDepthMax);
    path_[depth_++] = {node, index};
}

void TreeCursor::advance() {
    CNB_CHECK(row_ != nullptr);
    path_[depth_ - 1].index += step_;
    settle();
}

void TreeCursor::settle() {
    constexpr uint32_t kRowsPrefetched = 4;
    const bool is_reverse = step_ != 1;
    row_ = nullptr;
    while (depth_ > 0) {
        const auto [node, index] = path_[depth_ - 1];
        if (index >= node->size()) {
            if (--depth_ > 0) path_[depth_ - 1].index += step_;
        } else if (!node->is_leaf()) {
            const TreeNode* const child = node->child(index);
            descend_to(child, is_reverse ? child->size() - 1 : 0);
        } else {
            if (const uint32_t ahead = index + kRowsPrefetched * step_; ahead < node->size())
                __builtin_prefetch(node->row(ahead));
            const Row* const row = node->row(index);
            if (is_reverse ? row->key() >= keys_.begin : !keys_.end || row->key() < *keys_.end)
                row_ = row;
            return;
        }
    }
}

}  // namespace cinnabar::services

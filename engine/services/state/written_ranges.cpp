#include "services/state/written_ranges.hpp"

#include <algorithm>
#include <utility>

namespace cinnabar::services {

namespace {

// The merged results are dropped when they hold each record so many times on average.
constexpr size_t kMergedCopiesMax = 8;

bool is_before_end(const std::string& key, const std::optional<std::string>& end) {
    return !end || key < *end;
}

}  // namespace

void WrittenRanges::Range::update_highest_end() {
    highest_end = &keys.end;
    for (const Range* child : {left, right})
        if (child != nullptr && *highest_end && is_before_end(**highest_end, *child->highest_end))
            highest_end = child->highest_end;
}

// NOLINTNEXTLINE(misc-no-recursion): the depth is logarithmic.
WrittenRanges::Range& WrittenRanges::insert(Range*& root, KeyRange& keys) {
    if (root == nullptr) {
        root = &ranges_.emplace_back(Range{std::move(keys), random_()});
        root->update_highest_end();
        return *root;
    }
    if (root->keys == keys) return *root;
    const bool goes_left =
        std::tie(keys.begin, keys.end) < std::tie(root->keys.begin, root->keys.end);
    Range*& child = goes_left ? root->left : root->right;
    Range& found = insert(child, keys);
    if (Range* const raised = child; raised->priority > root->priority) {
        child = std::exchange(goes_left ? raised->right : raised->left, root);
        std::exchange(root, raised)->update_highest_end();
    }
    root->update_highest_end();
    return found;
}

void WrittenRanges::add(const LockView& keys, const Fields& record) {
    if (!keys.is_empty()) {
        KeyRange range = keys.to_lock().keys;
        insert(root_, range).records.push_back(&record);
    }
    ++size_;
}

// NOLINTNEXTLINE(misc-no-recursion): the depth is logarithmic.
void WrittenRanges::collect(const Range* root, const KeyRange& keys) {
    if (root == nullptr || !is_before_end(keys.begin, *root->highest_end)) return;
    collect(root->left, keys);
    if (!is_before_end(root->keys.begin, keys.end)) return;
    if (is_before_end(keys.begin, root->keys.end)) overlapping_.push_back(root);
    collect(root->right, keys);
}

std::span<const Fields* const> WrittenRanges::find(const LockView& keys) {
    if (keys.is_empty()) return {};
    KeyRange wanted = keys.to_lock().keys;
    overlapping_.clear();
    collect(root_, wanted);
    if (overlapping_.empty()) return {};
    if (overlapping_.size() == 1) return overlapping_.front()->records;

    if (merged_size_ > kMergedCopiesMax * size_) {
        merged_.clear();
        merged_size_ = 0;
    }
    Records& merged = merged_[{std::move(wanted.begin), std::move(wanted.end)}];
    Records newer;
    for (const Range* range : overlapping_) {
        const Records& records = range->records;
        newer.insert(
            newer.end(),
            merged.empty() ? records.begin() : std::ranges::upper_bound(records, merged.back()),
            records.end());
    }
    std::ranges::sort(newer);
    merged.insert(merged.end(), newer.begin(), newer.end());
    merged_size_ += newer.size();
    return merged;
}

}  // namespace cinnabar::services

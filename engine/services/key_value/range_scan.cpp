#include "services/key_value/range_scan.hpp"

#include <algorithm>
#include <utility>

#include "base/check.hpp"
#include "commit/mutant.hpp"
#include "services/key_value/cursors.hpp"
#include "services/key_value/row_record.hpp"

namespace cinnabar::services {

namespace {

constexpr size_t kKeysInStepMax = 256;
constexpr size_t kBytesInStepMax = 64 << 10;

using Key = std::optional<std::string_view>;

// The rows as one transaction sees them. Its own writes override the early commits, and those
// override the tree.
class MergedCursor {
  public:
    struct Entry {
        std::string_view key;
        std::optional<std::string_view> value;  // It is empty if the key was erased.
        Lsn early_commit;
    };

    MergedCursor(const TreeNode* root, const EarlyCommits::Changes& early,
                 const PendingWrites::ByKey& own, std::span<const Fields> own_records,
                 const KeyRange& keys, bool is_reverse)
        : tree_(root, keys, is_reverse),
          early_(early, keys, is_reverse),
          own_(own, keys, is_reverse),
          own_records_(own_records),
          is_reverse_(is_reverse) {}

    std::optional<Entry> next() {
        const Row* const row = tree_.row();
        const Key in_tree = row == nullptr ? Key() : row->key();
        const Key key = first_of(in_tree, first_of(early_.key(), own_.key()));
        if (!key) return {};
        Entry entry{*key, {}, {}};
        if (row != nullptr && in_tree == key) {
            entry.value = row->value();
            tree_.advance();
        }
        if (early_.key() == key) {
            const EarlyCommits::Change& change = early_.take();
            entry = {*key, value_in(*change.record), change.commit};
        }
        if (own_.key() == key) {
            const std::vector<size_t>& writes = own_.take();
            const auto later = std::ranges::lower_bound(writes, own_records_.size());
            if (later != writes.begin()) entry = {*key, value_in(own_records_[*(later - 1)]), {}};
        }
        return entry;
    }

  private:
    Key first_of(Key one, Key other) const {
        if (!one || !other) return one ? one : other;
        return (*one < *other) != is_reverse_ ? one : other;
    }

    TreeCursor tree_;
    MapCursor<EarlyCommits::Changes> early_;
    MapCursor<PendingWrites::ByKey> own_;
    const std::span<const Fields> own_records_;  // Later writes are not seen.
    const bool is_reverse_;
};

}  // namespace

RangeScan::RangeScan(CommittedRows& rows, Read read, const KeyRange& keys,
                     const ScanOptions& options, bool may_stop)
    : rows_(rows),
      read_(std::move(read)),
      is_reverse_(options.reverse),
      is_growing_(may_stop && !options.limit),
      rows_wanted_(options.limit.value_or(SIZE_MAX)),
      rest_(keys) {
    CNB_CHECK(!keys.end || keys.begin <= *keys.end);
}

size_t RangeScan::step(std::optional<KeyRange>& range, PendingWrites* own, size_t rows_max,
                       Rows* found) {
    static const PendingWrites::ByKey no_writes;
    CNB_CHECK(range.has_value() && rows_max > 0);
    const std::span<const Fields> records = own != nullptr ? own->records() : std::span<Fields>();
    if (found != nullptr && !own_writes_) own_writes_ = records.size();
    const std::span<const Fields> seen = records.first(own_writes_.value_or(records.size()));
    const PendingWrites::ByKey& by_key = own != nullptr ? own->by_key() : no_writes;
    size_t rows = 0;
    rows_.read([&](const TreeNode* root, const EarlyCommits::Changes& early) {
        MergedCursor cursor(root, early, by_key, seen, *range, is_reverse_);
        for (size_t keys = 1, bytes = 0;; ++keys) {
            const std::optional<MergedCursor::Entry> entry = cursor.next();
            if (!entry) return range.reset();
            rows += entry->value ? 1 : 0;
            if (found != nullptr) {
                if (entry->value || !commit::mutant(commit::Mutant::store_scan_ignores_erase))
                    last_early_commit_ = std::max(last_early_commit_, entry->early_commit);
                if (entry->value) found->emplace_back(entry->key, *entry->value);
                bytes += entry->key.size() + entry->value.value_or("").size();
            }
            if (rows < rows_max && keys < kKeysInStepMax && bytes < kBytesInStepMax) continue;
            if (is_reverse_)
                range->end = entry->key;
            else
                range->begin.assign(entry->key) += '\0';
            return;
        }
    });
    return rows;
}

Result<KeyRange> RangeScan::next_piece() {
    CNB_CHECK(!has_piece() && !is_finished() && rest_.has_value());
    const size_t wanted =
        is_growing_ ? std::exchange(rows_in_piece_, 2 * rows_in_piece_) : rows_wanted_;
    locked_ = *rest_;
    if (wanted == SIZE_MAX) rest_.reset();
    for (size_t rows = 0; rest_ && rows < wanted;) {
        const auto look = [&](PendingWrites* own) {
            rows += step(rest_, own, wanted - rows, nullptr);
        };
        if (auto done = read_({{}, ""}, look); !done) return fail(std::move(done.error()));
    }
    if (rest_ && is_reverse_) locked_.begin = rest_->end.value();
    if (rest_ && !is_reverse_) locked_.end = rest_->begin;
    piece_ = locked_;
    return locked_;
}

Result<void> RangeScan::read(Rows& found) {
    CNB_CHECK(has_piece());
    return read_(locked_, [&](PendingWrites* own) {
        const size_t rows = step(piece_, own, rows_wanted_, &found);
        if (rows_wanted_ != SIZE_MAX) rows_wanted_ -= rows;
    });
}

}  // namespace cinnabar::services

// A scan within a transaction, as steps that never wait. Its caller takes the locks in between.
//
// The scan first looks ahead without a lock, to find the range that has the next rows. When that is
// locked, it reads the range again. If rows were erased meanwhile, it looks further. Each step
// holds the store's mutexes for a bounded time. One thread at a time uses it.
#pragma once

#include <functional>
#include <optional>

#include "cinnabar/key_value_store.hpp"
#include "services/key_value/committed_rows.hpp"
#include "services/state/pending_writes.hpp"

namespace cinnabar::services {

class RangeScan {
  public:
    using Rows = KeyValueStore::Rows;
    // Locks the keys, and calls a function with the transaction's writes, or with null.
    using Read =
        std::function<Result<void>(const KeyRange&, const std::function<void(PendingWrites*)>&)>;

    // A scan that may stop at any row locks pieces that double. Any other locks all at once.
    RangeScan(CommittedRows& rows, Read read, const KeyRange& keys, const ScanOptions& options,
              bool may_stop);

    bool is_finished() const { return rows_wanted_ == 0 || (!piece_ && !rest_); }
    // Whether read() has something to read. Otherwise next_piece() comes first.
    bool has_piece() const { return piece_.has_value() && rows_wanted_ > 0; }
    // Returns the keys that the caller must lock next. Errors: as the function `read`.
    Result<KeyRange> next_piece();
    // Adds some rows of that piece. Errors: the same.
    Result<void> read(Rows& found);
    // The last early commit that the rows so far depend on, or LSN 0.
    Lsn last_early_commit() const { return last_early_commit_; }

  private:
    // Passes over the first keys of the range, and removes them from it. Returns how many rows
    // they have, which is at most `rows_max`. Without `found` it only counts.
    size_t step(std::optional<KeyRange>& range, PendingWrites* own, size_t rows_max, Rows* found);

    CommittedRows& rows_;
    const Read read_;
    const bool is_reverse_;
    const bool is_growing_;
    size_t rows_wanted_;
    size_t rows_in_piece_ = 1;
    // The scan sees so many of the transaction's writes: those before its first read under a lock.
    // Another handler of the transaction may still write while the scan waits for that lock.
    std::optional<size_t> own_writes_;
    KeyRange locked_{{}, ""};
    std::optional<KeyRange> piece_;  // It is the part of `locked_` that has not been read.
    std::optional<KeyRange> rest_;
    Lsn last_early_commit_;
};

}  // namespace cinnabar::services

// The difference between libraft's log in memory and the log in the pool. It does no IO.
//
// The pool has libraft's log up to `stored_`. What it has after that has been truncated in memory,
// and the next batch discards it. The rest of libraft's log is in the waiting appends. So every
// batch leaves a log in the pool that libraft has had, and a snapshot can be stored before appends
// that wait for space.
#pragma once

#include <deque>
#include <map>
#include <span>
#include <vector>

#include "cinnabar/raft.hpp"
#include "cinnabar_libraft.h"

namespace cinnabar::libraft {

class WriteQueue {
  public:
    // The pool has these entries.
    WriteQueue(uint64_t first_index, std::span<const raft_entry> entries);

    // The entries stay valid until the request has been taken from the queue.
    void append(raft_io_append* request, std::span<const raft_entry> entries);
    void truncate(uint64_t index);
    bool has_entry(uint64_t index, uint64_t term) const;
    // Discards the whole log for a snapshot from the leader. Until that snapshot is stored, the
    // caller must neither write entries nor take requests.
    void restart_after(uint64_t index);

    // These two begin a batch, and one batch is written at a time. The first stops after the entry
    // that reaches `bytes_max`, and returns nothing if the pool is up to date.
    std::vector<RaftChange> entry_batch(uint64_t last_index_in_pool, uint64_t bytes_max);
    std::vector<RaftChange> snapshot_batch(uint64_t index, uint64_t term, uint64_t trailing,
                                           bool is_from_leader);
    void note_batch_durable() { stored_ = stored_after_batch_; }
    bool is_stored() const { return stored_ == last_index_; }

    // These return the oldest request, or null. Call them only between batches.
    raft_io_append* take_durable();
    raft_io_append* take_any();
    bool has_request_up_to(uint64_t index) const;

  private:
    struct Append {
        raft_io_append* request;
        uint64_t first_index;
        uint64_t last_index;                  // A truncation does not change it.
        std::span<const raft_entry> entries;  // A truncation shortens it.
    };

    void add_terms(std::span<const raft_entry> entries);

    std::deque<Append> appends_;
    std::map<uint64_t, uint64_t> term_from_;  // It has the first index of each term.
    uint64_t last_index_;
    uint64_t stored_ = 0;
    uint64_t stored_after_batch_ = 0;
};

}  // namespace cinnabar::libraft

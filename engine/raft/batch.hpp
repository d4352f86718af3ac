// Checks the changes of one write against the index and each other, and encodes them as records. It
// changes nothing.
#pragma once

#include <unordered_map>
#include <vector>

#include "raft/index.hpp"

namespace cinnabar::raft {

class Batch {
  public:
    // A record of several items has at most `record_bytes`.
    Batch(const Index& index, uint64_t record_bytes);

    // Call it once. Errors: those of RaftLog::write for a wrong change.
    Result<void> add(std::span<const RaftChange> changes);
    void add(const Item& item);

    // They are valid until the next change of this object.
    std::vector<Bytes> records() const;
    // At most so much is added to the live bytes.
    uint64_t added_bytes() const { return added_bytes_; }
    // The stored entries that the batch discards take so much.
    uint64_t discarded_bytes() const;
    bool has_entries() const { return has_entries_; }

  private:
    // A group after the changes so far.
    struct View {
        bool exists = false;
        uint64_t first_index = 1;
        uint64_t last_index = 0;
        uint64_t compacted_term = 0;
        // The batch has replaced the entries from this index on, which have these terms.
        uint64_t appended_from = UINT64_MAX;
        std::vector<uint64_t> terms = {};
    };

    View& view_of(uint64_t group);
    Result<void> add(const RaftChange& change);
    Result<void> append(const RaftChange& change, View& view);
    void add_bounds(uint64_t group, View& view);

    const Index& index_;
    const uint64_t record_bytes_;
    std::unordered_map<uint64_t, View> views_;
    std::string bytes_;
    std::vector<size_t> record_starts_;
    uint64_t added_bytes_ = 0;
    bool has_entries_ = false;
};

}  // namespace cinnabar::raft

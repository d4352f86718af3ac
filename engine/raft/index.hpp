// Where the live items of a Raft log are. The replay, the writes and the relocation all change it
// by applying records in the order of the log. The caller provides the locking.
//
// A replay begins after the released records, so it can meet a group before its bounds, and an
// entry before earlier ones. Those come later as relocated items, or a compaction discards them.
// Until then the group has holes. It has none at the end of the log.
#pragma once

#include <deque>
#include <map>
#include <unordered_map>

#include "cinnabar/raft.hpp"
#include "raft/items.hpp"

namespace cinnabar::raft {

struct Place {
    Lsn lsn;
    uint32_t data_bytes = 0;
    uint16_t offset = 0;      // The item begins there in its record.
    uint16_t head_bytes = 0;  // The item has so many beside its data. It is 0 for a hole.

    bool is_hole() const { return head_bytes == 0; }
    uint64_t charge() const { return is_hole() ? 0 : charge_for(head_bytes + data_bytes); }
};

struct Slot {
    Place place;
    uint64_t term = 0;
};

struct Group {
    uint64_t first_index = 1;  // It is the index of the first slot.
    uint64_t compacted_term = 0;
    std::deque<Slot> slots;
    Place bounds;
    std::map<std::string, Place, std::less<>> values;
    uint64_t live_bytes = 0;

    uint64_t last_index() const { return first_index + slots.size() - 1; }
    bool has(uint64_t index) const { return index >= first_index && index <= last_index(); }
    const Slot& slot(uint64_t index) const { return slots.at(index - first_index); }
    // The index is from first_index - 1 to last_index().
    uint64_t term(uint64_t index) const {
        return index + 1 == first_index ? compacted_term : slot(index).term;
    }
    Place value(std::string_view key) const;
};

class Index {
  public:
    // No pool holds more entries.
    static constexpr uint64_t kSlotsMax = uint64_t{1} << 31;

    // A segment of the log has `span` LSNs.
    explicit Index(uint64_t span, uint64_t slots_max = kSlotsMax)
        : span_(span), slots_max_(slots_max) {}

    // Returns false if an item is malformed or impossible. Those before it have been applied.
    bool apply(std::string_view record, Lsn lsn);

    // It is empty, and has no bounds, if the group does not exist.
    const Group& group(uint64_t id) const;
    RaftGroup summary(uint64_t id) const;
    std::vector<RaftGroup> summaries() const;
    const std::string& member() const { return member_; }
    uint64_t live_bytes() const { return live_bytes_; }
    uint64_t span() const { return span_; }
    // The segments in which the records of live items begin, by their first LSN.
    const std::map<Lsn, uint64_t>& live_bytes_by_segment() const { return by_segment_; }
    // It is the longest of those that were applied, live or not.
    uint64_t record_bytes_max() const { return record_bytes_max_; }

    // Where the item is stored that has now the role of this one. It is a hole if none has.
    Place place_of(const Item& item) const;
    // The live items of the records before `end`, by LSN and offset. Entries and values have only
    // what names them. They stay valid while items are only relocated.
    std::map<Lsn, std::map<uint16_t, Item>> items_below(Lsn end) const;
    // Names one item that is missing.
    std::optional<std::string> name_hole() const;

  private:
    bool apply(const Item& item, const Place& place);
    void discard_outside(Group& group, uint64_t first, uint64_t last);
    bool extend(Group& group, uint64_t first, uint64_t last);
    void replace(Group& group, Place& old, const Place& place);
    void move_between_segments(const Place& from, const Place& to);

    const uint64_t span_;
    const uint64_t slots_max_;
    std::map<Lsn, uint64_t> by_segment_;
    std::unordered_map<uint64_t, Group> groups_;
    const Group absent_;
    std::string member_;
    Place member_place_;
    uint64_t slots_ = 0;
    uint64_t live_bytes_ = 0;
    uint64_t record_bytes_max_ = 0;
};

// The errors for an index below and above the entries of a group.
tl::unexpected<Error> compacted(uint64_t group, uint64_t index, uint64_t first_index);
tl::unexpected<Error> not_yet_there(uint64_t group, uint64_t index, uint64_t last_index);

}  // namespace cinnabar::raft

// Fuzzes the decoder of a Raft log's items, and the replay of its records. Half of the records are
// raw bytes, and the others are encoded items with small numbers, which reach the rules of the
// replay. An item that decodes must encode to the same bytes. After each record, the index must
// point at the items that it names, and its accounts must add up.
#include <vector>

#include "raft/index.hpp"
#include "support.hpp"

namespace cinnabar::fuzz {
namespace {

using raft::Item;

constexpr uint64_t kSlotsMax = 64;

// The numbers are near 0, or near the highest index.
uint64_t raft_number(FuzzedDataProvider& input) {
    const uint64_t byte = input.ConsumeIntegral<uint8_t>();
    return byte < 240 ? byte % 80 : kRaftIndexMax - 250 + byte;
}

std::string raft_record(FuzzedDataProvider& input) {
    if (input.ConsumeBool()) return input.ConsumeRandomLengthString();
    std::string record;
    do {
        const std::string key(input.ConsumeIntegralInRange<size_t>(0, 2), 'k');
        const std::string data(input.ConsumeIntegral<uint8_t>(), 'd');
        raft::encode({.kind = static_cast<Item::Kind>(input.ConsumeIntegralInRange<uint8_t>(1, 6)),
                      .group = input.ConsumeIntegralInRange<uint64_t>(0, 2),
                      .index = raft_number(input),
                      .term = raft_number(input),
                      .last_index = raft_number(input),
                      .key = key,
                      .data = data},
                     record);
    } while (input.ConsumeBool());
    return record;
}

// Returns whether the record is a sequence of valid items.
bool check_decoding(const std::string& record) {
    size_t begin = 0, end = 0;
    for (; const auto item = raft::decode(record, end); begin = end) {
        std::string again;
        raft::encode(*item, again);
        CNB_CHECK(again == record.substr(begin, end - begin));
        CNB_CHECK(again.size() == raft::encoded_bytes(*item));
        for (const char one : raft::text_of(*item)) CNB_CHECK(one >= ' ' && one <= '~');
    }
    CNB_CHECK(begin == end);
    return end == record.size();
}

// A record's LSN is its position in `records`.
Item item_at(const std::vector<std::string>& records, const raft::Place& place, uint64_t group) {
    size_t offset = place.offset;
    const Item item = raft::decode(records.at(place.lsn.value), offset).value();
    CNB_CHECK(item.group == group && item.data.size() == place.data_bytes);
    CNB_CHECK(offset - place.offset == place.head_bytes + place.data_bytes);
    return item;
}

void check_index(const raft::Index& index, const std::vector<std::string>& records,
                 bool was_applied) {
    uint64_t slots = 0, live_bytes = 0;
    bool has_hole = false;
    for (const RaftGroup& summary : index.summaries()) {
        const raft::Group& group = index.group(summary.group);
        uint64_t bytes = group.bounds.charge(), number = group.first_index;
        for (const raft::Slot& slot : group.slots) {
            has_hole = has_hole || slot.place.is_hole();
            bytes += slot.place.charge();
            if (!slot.place.is_hole()) {
                const Item item = item_at(records, slot.place, summary.group);
                CNB_CHECK(item.is_entry() && item.index == number && item.term == slot.term);
            }
            ++number;
        }
        for (const auto& [key, place] : group.values) {
            const Item item = item_at(records, place, summary.group);
            CNB_CHECK(item.kind == Item::Kind::value && item.key == key);
            bytes += place.charge();
        }
        has_hole = has_hole || group.bounds.is_hole();
        if (!group.bounds.is_hole() && was_applied) {
            const Item item = item_at(records, group.bounds, summary.group);
            CNB_CHECK(item.kind == Item::Kind::bounds && item.index + 1 == group.first_index &&
                      item.term == group.compacted_term);
        }
        CNB_CHECK(bytes == summary.live_bytes && summary.last_index <= kRaftIndexMax);
        slots += group.slots.size();
        live_bytes += bytes;
    }
    CNB_CHECK(slots <= kSlotsMax && live_bytes == index.live_bytes());
    CNB_CHECK(has_hole == index.name_hole().has_value());
}

// The replay goes on after a refused record, as it does to name what a corruption has lost.
void replay_raft_records(FuzzedDataProvider& input) {
    raft::Index index(1024, kSlotsMax);
    std::vector<std::string> records;
    bool are_all_applied = true;
    while (input.remaining_bytes() > 0) {
        const Lsn lsn{records.size()};
        const std::string& record = records.emplace_back(raft_record(input));
        const bool is_valid = check_decoding(record), is_applied = index.apply(record, lsn);
        CNB_CHECK(is_valid || !is_applied);
        are_all_applied = are_all_applied && is_applied;
        check_index(index, records, are_all_applied);
    }
}

}  // namespace
}  // namespace cinnabar::fuzz

// NOLINTNEXTLINE(readability-identifier-naming): libFuzzer prescribes the name.
extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
    FuzzedDataProvider input(data, size);
    cinnabar::fuzz::replay_raft_records(input);
    return 0;
}

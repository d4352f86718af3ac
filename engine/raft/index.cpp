#include "raft/index.hpp"

#include <algorithm>
#include <utility>

#include "base/check.hpp"

namespace cinnabar::raft {

static_assert(sizeof(Slot) == 24);

Place Group::value(std::string_view key) const {
    const auto found = values.find(key);
    return found == values.end() ? Place() : found->second;
}

// --- Applying records ---------------------------------------------------------------------------

bool Index::apply(std::string_view record, Lsn lsn) {
    record_bytes_max_ = std::max<uint64_t>(record_bytes_max_, record.size());
    for (size_t begin = 0, end = 0; begin < record.size(); begin = end) {
        const std::optional<Item> item = decode(record, end);
        if (!item) return false;
        const Place place{lsn, static_cast<uint32_t>(item->data.size()),
                          static_cast<uint16_t>(begin),
                          static_cast<uint16_t>(end - begin - item->data.size())};
        if (!apply(*item, place)) return false;
    }
    return true;
}

bool Index::apply(const Item& item, const Place& place) {
    if (item.kind == Item::Kind::member) {
        if (member_ != item.data) member_ = item.data;  // Other threads read it without a lock.
        move_between_segments(std::exchange(member_place_, place), place);
        return true;
    }
    Group& group = groups_[item.group];
    if (item.kind == Item::Kind::removal) {
        discard_outside(group, UINT64_MAX, UINT64_MAX);
        for (auto& [key, value] : group.values) replace(group, value, {});
        replace(group, group.bounds, {});
        CNB_CHECK(group.live_bytes == 0, {"live bytes", group.live_bytes});
        groups_.erase(item.group);
    } else if (item.kind == Item::Kind::value) {
        replace(group, group.values[std::string(item.key)], place);
    } else if (item.kind == Item::Kind::bounds) {
        discard_outside(group, item.index + 1, item.last_index);
        if (group.slots.empty()) group.first_index = item.index + 1;
        if (!extend(group, item.index + 1, item.last_index)) return false;
        group.compacted_term = item.term;
        replace(group, group.bounds, place);
    } else {
        const bool has_bounds = !group.bounds.is_hole();
        if (has_bounds && item.index < group.first_index) return false;
        if (item.kind == Item::Kind::entry) discard_outside(group, 0, item.index - 1);
        if (!has_bounds && group.slots.empty()) group.first_index = item.index;
        if (!extend(group, item.index, item.index)) return false;
        Slot& slot = group.slots[item.index - group.first_index];
        slot.term = item.term;
        replace(group, slot.place, place);
    }
    return true;
}

void Index::discard_outside(Group& group, uint64_t first, uint64_t last) {
    for (; !group.slots.empty() && group.last_index() > last; --slots_) {
        replace(group, group.slots.back().place, {});
        group.slots.pop_back();
    }
    for (; !group.slots.empty() && group.first_index < first; --slots_, ++group.first_index) {
        replace(group, group.slots.front().place, {});
        group.slots.pop_front();
    }
}

// Adds holes until the group has slots for these indexes.
bool Index::extend(Group& group, uint64_t first, uint64_t last) {
    const uint64_t before = group.first_index - std::min(first, group.first_index);
    const uint64_t after = last - std::min(last, group.last_index());
    if (before + after > slots_max_ - slots_) return false;
    for (; group.first_index > first; ++slots_, --group.first_index) group.slots.emplace_front();
    for (; group.last_index() < last; ++slots_) group.slots.emplace_back();
    return true;
}

void Index::replace(Group& group, Place& old, const Place& place) {
    CNB_CHECK(old.charge() <= group.live_bytes && group.live_bytes <= live_bytes_,
              {"live bytes", group.live_bytes});
    group.live_bytes = group.live_bytes - old.charge() + place.charge();
    live_bytes_ = live_bytes_ - old.charge() + place.charge();
    move_between_segments(std::exchange(old, place), place);
}

// Most items are added to the last segment.
void Index::move_between_segments(const Place& from, const Place& to) {
    const auto segment_of = [this](const Place& place) {
        return Lsn{place.lsn.value / span_ * span_};
    };
    if (!to.is_hole())
        by_segment_.try_emplace(by_segment_.end(), segment_of(to))->second += to.charge();
    if (from.is_hole()) return;
    const auto segment = by_segment_.find(segment_of(from));
    CNB_CHECK(segment != by_segment_.end() && segment->second >= from.charge(),
              {"lsn", from.lsn.value});
    segment->second -= from.charge();
    if (segment->second == 0) by_segment_.erase(segment);
}

// --- Looking up ---------------------------------------------------------------------------------

const Group& Index::group(uint64_t id) const {
    const auto found = groups_.find(id);
    return found == groups_.end() ? absent_ : found->second;
}

RaftGroup Index::summary(uint64_t id) const {
    const Group& one = group(id);
    return {id, one.first_index, one.last_index(), one.term(one.last_index()), one.live_bytes};
}

std::vector<RaftGroup> Index::summaries() const {
    std::vector<RaftGroup> all;
    all.reserve(groups_.size());
    for (const auto& entry : groups_) all.push_back(summary(entry.first));
    std::ranges::sort(all, {}, &RaftGroup::group);
    return all;
}

Place Index::place_of(const Item& item) const {
    if (item.kind == Item::Kind::member) return member_place_;
    const Group& owner = group(item.group);
    if (item.kind == Item::Kind::bounds) return owner.bounds;
    if (item.kind == Item::Kind::value) return owner.value(item.key);
    return item.is_entry() && owner.has(item.index) ? owner.slot(item.index).place : Place();
}

std::map<Lsn, std::map<uint16_t, Item>> Index::items_below(Lsn end) const {
    std::map<Lsn, std::map<uint16_t, Item>> found;
    const auto add = [&](const Place& place, const Item& item) {
        if (!place.is_hole() && place.lsn < end) found[place.lsn][place.offset] = item;
    };
    add(member_place_, {.kind = Item::Kind::member, .data = member_});
    for (const auto& [id, one] : groups_) {
        add(one.bounds, {.kind = Item::Kind::bounds,
                         .group = id,
                         .index = one.first_index - 1,
                         .term = one.compacted_term,
                         .last_index = one.last_index()});
        uint64_t index = one.first_index;
        for (const Slot& slot : one.slots) add(slot.place, {.group = id, .index = index++});
        for (const auto& [key, place] : one.values)
            add(place, {.kind = Item::Kind::value, .group = id, .key = key});
    }
    return found;
}

std::optional<std::string> Index::name_hole() const {
    for (const auto& [id, one] : groups_) {
        uint64_t index = one.first_index;
        for (auto slot = one.slots.begin(); slot != one.slots.end(); ++slot, ++index)
            if (slot->place.is_hole()) return text_of({.group = id, .index = index});
        if (one.bounds.is_hole())
            return "what precedes " + text_of({.group = id, .index = one.first_index});
    }
    return {};
}

tl::unexpected<Error> compacted(uint64_t group, uint64_t index, uint64_t first_index) {
    return fail(Errc::below_low_water, text_of({.group = group, .index = index}) +
                                           " is compacted: the group's first index is " +
                                           std::to_string(first_index));
}

tl::unexpected<Error> not_yet_there(uint64_t group, uint64_t index, uint64_t last_index) {
    return fail(Errc::never_appended, text_of({.group = group, .index = index}) +
                                          " is not there yet: the group's last index is " +
                                          std::to_string(last_index));
}

}  // namespace cinnabar::raft

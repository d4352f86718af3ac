#include "raft/batch.hpp"

#include <algorithm>
#include <utility>

namespace cinnabar::raft {

namespace {

using Change = RaftChange::Kind;

Result<void> check_limits(const RaftChange& change) {
    const auto too_large = [&](const std::string& what, uint64_t bytes, uint64_t limit) {
        return fail(Errc::record_too_large,
                    what + " of Raft group " + std::to_string(change.group) + " has " +
                        std::to_string(bytes) + " bytes; the limit is " + std::to_string(limit));
    };
    if (change.kind == Change::append && change.data.size() > kRaftEntryBytesMax)
        return too_large("entry " + std::to_string(change.index), change.data.size(),
                         kRaftEntryBytesMax);
    if (change.kind == Change::put && change.key.size() > kRaftKeyBytesMax)
        return too_large("a key", change.key.size(), kRaftKeyBytesMax);
    if (change.kind == Change::put && change.data.size() > kRaftValueBytesMax)
        return too_large("a value", change.data.size(), kRaftValueBytesMax);
    if ((change.kind == Change::append || change.kind == Change::reset) &&
        change.index > kRaftIndexMax)
        return fail(Errc::invalid_argument,
                    text_of({.group = change.group, .index = change.index}) +
                        " is beyond the highest index, 2^63 - 1");
    return {};
}

}  // namespace

Batch::Batch(const Index& index, uint64_t record_bytes)
    : index_(index), record_bytes_(std::min<uint64_t>(record_bytes, kRecordBytesUsual)) {}

Result<void> Batch::add(std::span<const RaftChange> changes) {
    constexpr size_t kHeadBytesUsual = 32;
    size_t bytes = 0;
    for (const RaftChange& change : changes) {
        if (auto ok = check_limits(change); !ok) return ok;
        bytes += kHeadBytesUsual + (change.kind == Change::append ? change.data.size() : 0);
    }
    bytes_.reserve(bytes);
    for (const RaftChange& change : changes)
        if (auto added = add(change); !added) return added;
    return {};
}

Batch::View& Batch::view_of(uint64_t group) {
    const auto [entry, is_new] = views_.try_emplace(group);
    if (is_new) {
        const Group& stored = index_.group(group);
        entry->second = {!stored.bounds.is_hole(), stored.first_index, stored.last_index(),
                         stored.compacted_term};
    }
    return entry->second;
}

Result<void> Batch::add(const RaftChange& change) {
    const uint64_t group = change.group, index = change.index;
    View& view = view_of(group);
    switch (change.kind) {
        case Change::append: return append(change, view);
        case Change::truncate_from:
            if (index < view.first_index) return compacted(group, index, view.first_index);
            if (index > view.last_index) return {};
            view.last_index = index - 1;
            add_bounds(group, view);
            return {};
        case Change::compact_to:
            if (index > view.last_index) return not_yet_there(group, index, view.last_index);
            if (index < view.first_index) return {};
            view.compacted_term = index >= view.appended_from
                                      ? view.terms.at(index - view.appended_from)
                                      : index_.group(group).term(index);
            view.first_index = index + 1;
            add_bounds(group, view);
            return {};
        case Change::reset:
            view = {view.exists, index + 1, index, change.term};
            add_bounds(group, view);
            return {};
        case Change::remove_group:
            if (std::exchange(view, {}).exists)
                add(Item{.kind = Item::Kind::removal, .group = group});
            return {};
        case Change::put:
            if (!view.exists) add_bounds(group, view);
            add(Item{
                .kind = Item::Kind::value, .group = group, .key = change.key, .data = change.data});
            return {};
    }
    return fail(Errc::invalid_argument,
                "a change of Raft group " + std::to_string(group) + " has an unknown kind");
}

Result<void> Batch::append(const RaftChange& change, View& view) {
    const Item item{.type = change.type,
                    .group = change.group,
                    .index = change.index,
                    .term = change.term,
                    .data = change.data};
    if (item.index < view.first_index) return compacted(item.group, item.index, view.first_index);
    if (item.index > view.last_index + 1)
        return fail(Errc::invalid_argument,
                    text_of(item) + " would leave a gap after the last index, " +
                        std::to_string(view.last_index) + "; after a snapshot, reset the group");
    if (!view.exists) add_bounds(item.group, view);
    view.last_index = item.index;
    view.appended_from = std::min(view.appended_from, item.index);
    view.terms.resize(item.index - view.appended_from);
    view.terms.push_back(item.term);
    add(item);
    return {};
}

void Batch::add_bounds(uint64_t group, View& view) {
    const Item item{.kind = Item::Kind::bounds,
                    .group = group,
                    .index = view.first_index - 1,
                    .term = view.compacted_term,
                    .last_index = view.last_index};
    if (!std::exchange(view.exists, true)) added_bytes_ += charge_for(encoded_bytes(item));
    add(item);
}

void Batch::add(const Item& item) {
    const size_t bytes = encoded_bytes(item);
    if (record_starts_.empty() || bytes_.size() - record_starts_.back() + bytes > record_bytes_)
        record_starts_.push_back(bytes_.size());
    encode(item, bytes_);
    has_entries_ = has_entries_ || item.is_entry();
    const uint64_t charge = charge_for(bytes);
    if (item.is_entry()) added_bytes_ += charge;
    if (item.kind == Item::Kind::value)
        added_bytes_ += charge - std::min(charge, index_.place_of(item).charge());
}

uint64_t Batch::discarded_bytes() const {
    uint64_t bytes = 0;
    for (const auto& [id, view] : views_) {
        const Group& stored = index_.group(id);
        const uint64_t last_kept = std::min(view.last_index, view.appended_from - 1);
        uint64_t first = stored.first_index, last = stored.last_index();
        while (first <= last && first < view.first_index)
            bytes += stored.slot(first++).place.charge();
        while (first <= last && last > last_kept) bytes += stored.slot(last--).place.charge();
    }
    return bytes;
}

std::vector<Bytes> Batch::records() const {
    std::vector<Bytes> records(record_starts_.size());
    std::string_view rest = bytes_;
    for (size_t i = records.size(); i-- > 0; rest = rest.substr(0, record_starts_[i]))
        records[i] = as_record(rest.substr(record_starts_[i]));
    return records;
}

}  // namespace cinnabar::raft

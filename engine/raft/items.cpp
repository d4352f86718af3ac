#include "raft/items.hpp"

#include "base/escape.hpp"
#include "cinnabar/raft.hpp"

namespace cinnabar::raft {

namespace {

bool is_valid(const Item& item) {
    if (item.index > kRaftIndexMax || item.key.size() > kRaftKeyBytesMax) return false;
    switch (item.kind) {
        case Item::Kind::entry:
        case Item::Kind::relocated_entry:
            return item.index != 0 && item.data.size() <= kRaftEntryBytesMax;
        case Item::Kind::bounds:
            return item.index <= item.last_index && item.last_index <= kRaftIndexMax;
        case Item::Kind::value: return item.data.size() <= kRaftValueBytesMax;
        case Item::Kind::removal: return true;
        case Item::Kind::member: return item.data.size() <= kRaftMemberBytesMax;
    }
    return false;
}

}  // namespace

size_t encoded_bytes(const Item& item) {
    const size_t common =
        2 + varint_bytes(item.group) + varint_bytes(item.index) + varint_bytes(item.term);
    if (item.kind == Item::Kind::bounds) return common + sizeof item.last_index;
    return common + varint_bytes(item.key.size()) + item.key.size() +
           varint_bytes(item.data.size()) + item.data.size();
}

// The last index has a fixed size, so that a relocated record is never longer than the original.
void encode(const Item& item, std::string& record) {
    record.push_back(static_cast<char>(item.kind));
    record.push_back(static_cast<char>(item.type));
    for (const uint64_t number : {item.group, item.index, item.term}) put_varint(record, number);
    if (item.kind == Item::Kind::bounds) {
        record += as_text(fixed_bytes(item.last_index));
        return;
    }
    put_string(record, item.key);
    put_string(record, item.data);
}

// Only the shortest form of a number is accepted, so an item has one size.
std::optional<Item> decode(std::string_view record, size_t& offset) {
    if (offset >= record.size() || offset >= kRecordBytesUsual) return {};
    ByteReader in(record.substr(offset));
    Item item;
    item.kind = static_cast<Item::Kind>(in.fixed(1));
    item.type = static_cast<uint8_t>(in.fixed(1));
    item.group = in.shortest_varint();
    item.index = in.shortest_varint();
    item.term = in.shortest_varint();
    if (item.kind == Item::Kind::bounds) {
        item.last_index = in.fixed();
    } else {
        item.key = in.bytes(in.shortest_varint());
        item.data = in.bytes(in.shortest_varint());
    }
    if (!in.is_right() || !is_valid(item)) return {};
    offset = record.size() - in.rest().size();
    return item;
}

std::string text_of(const Item& item) {
    const std::string group = " of Raft group " + std::to_string(item.group);
    switch (item.kind) {
        case Item::Kind::entry:
        case Item::Kind::relocated_entry: return "entry " + std::to_string(item.index) + group;
        case Item::Kind::bounds:
            return "the bounds " + std::to_string(item.index + 1) + " to " +
                   std::to_string(item.last_index) + group;
        case Item::Kind::value: return "the value '" + printable(item.key, "\\") + "'" + group;
        case Item::Kind::removal: return "the removal" + group;
        case Item::Kind::member: break;
    }
    return "the Raft member '" + printable(item.data, "\\") + "'";
}

}  // namespace cinnabar::raft

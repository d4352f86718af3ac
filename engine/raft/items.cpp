#include "raft/items.hpp"

#include <array>
#include <bit>
#include <cstring>

#include "base/escape.hpp"
#include "cinnabar/raft.hpp"

namespace cinnabar::raft {

namespace {

static_assert(std::endian::native == std::endian::little);

size_t varint_bytes(uint64_t value) {
    return (static_cast<size_t>(std::bit_width(value | 1)) + 6) / 7;
}

void put_varint(uint64_t value, std::string& record) {
    for (; value >= 0x80; value >>= 7) record.push_back(static_cast<char>(value | 0x80));
    record.push_back(static_cast<char>(value));
}

// After a read beyond the end or of a malformed number, is_right() is false.
class ItemReader {
  public:
    explicit ItemReader(std::string_view bytes) : rest_(bytes) {}

    bool is_right() const { return is_right_; }
    size_t bytes_left() const { return rest_.size(); }

    std::string_view bytes(uint64_t count) {
        is_right_ = is_right_ && count <= rest_.size();
        const std::string_view taken = rest_.substr(0, count);
        rest_.remove_prefix(taken.size());
        return taken;
    }
    template <class Number>
    Number fixed() {
        Number value = 0;
        if (const std::string_view taken = bytes(sizeof value); is_right_)
            std::memcpy(&value, taken.data(), sizeof value);
        return value;
    }
    // Only the shortest form is accepted, so an item has one size.
    uint64_t varint() {
        uint64_t value = 0;
        for (unsigned shift = 0; shift < 64; shift += 7) {
            const uint64_t byte = fixed<uint8_t>();
            value |= (byte & 0x7F) << shift;
            if (byte >= 0x80) continue;
            is_right_ = is_right_ && (byte != 0 || shift == 0) && (shift < 63 || byte == 1);
            return value;
        }
        is_right_ = false;
        return 0;
    }

  private:
    std::string_view rest_;
    bool is_right_ = true;
};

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
    for (const uint64_t number : {item.group, item.index, item.term}) put_varint(number, record);
    if (item.kind == Item::Kind::bounds) {
        const auto bytes = std::bit_cast<std::array<char, 8>>(item.last_index);
        record.append(bytes.data(), bytes.size());
        return;
    }
    for (const std::string_view bytes : {item.key, item.data}) {
        put_varint(bytes.size(), record);
        record.append(bytes);
    }
}

std::optional<Item> decode(std::string_view record, size_t& offset) {
    if (offset >= record.size() || offset >= kRecordBytesUsual) return {};
    ItemReader in(record.substr(offset));
    Item item;
    item.kind = static_cast<Item::Kind>(in.fixed<uint8_t>());
    item.type = in.fixed<uint8_t>();
    item.group = in.varint();
    item.index = in.varint();
    item.term = in.varint();
    if (item.kind == Item::Kind::bounds) {
        item.last_index = in.fixed<uint64_t>();
    } else {
        item.key = in.bytes(in.varint());
        item.data = in.bytes(in.varint());
    }
    if (!in.is_right() || !is_valid(item)) return {};
    offset = record.size() - in.bytes_left();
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

// The records of a Raft log (FORMAT.md, section 18). A record is a sequence of items. Each item
// states a result and not a step, so a replay can begin at any record.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "base/coding.hpp"
#include "cinnabar/types.hpp"

namespace cinnabar::raft {

inline constexpr std::string_view kStreamName = "raft";  // Its service has the same name.
inline constexpr uint16_t kRecordVersion = 1;            // It is the kind of each record.
// No item begins at this offset or after it. Reading an entry verifies its whole record.
inline constexpr size_t kRecordBytesUsual = 4064;

struct Item {
    enum class Kind : uint8_t {
        entry = 1,  // It discards the entries after it.
        relocated_entry,
        bounds,  // The group has the entries after `index`, up to `last_index`.
        value,
        removal,
        member,
    };

    Kind kind = Kind::entry;
    uint8_t type = 0;
    uint64_t group = 0;
    uint64_t index = 0;
    uint64_t term = 0;
    uint64_t last_index = 0;
    std::string_view key = {};
    std::string_view data = {};

    bool is_entry() const { return kind == Kind::entry || kind == Kind::relocated_entry; }
};

size_t encoded_bytes(const Item& item);
void encode(const Item& item, std::string& record);
// Decodes the item at `offset`, and moves that past it. Returns nothing if it is malformed.
std::optional<Item> decode(std::string_view record, size_t& offset);

// "entry 7 of Raft group 3". The bytes of a key that are not printable are escaped.
std::string text_of(const Item& item);

// The space that an item takes in the log if it is alone in its record.
constexpr uint64_t charge_for(uint64_t item_bytes) {
    return (item_bytes + 32 + 63) / 64 * 64;
}

inline Bytes as_record(std::string_view text) {
    return std::as_bytes(std::span(text));
}

}  // namespace cinnabar::raft

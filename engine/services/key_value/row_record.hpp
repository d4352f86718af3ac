// The records of a KeyValueStore, as fields of a LoggedState (state/state_format.hpp). They are
// stored in pools, so version 1 never changes.
//
//   put     kRowTag, the key, the value
//   erase   kRowTag, the key
//   marker  kRowTag; it changes nothing, and begins each checkpoint
//
// The tag has the version. It also keeps a store from reading another participant's records.
#pragma once

#include <optional>
#include <string_view>

#include "cinnabar/logged_state.hpp"

namespace cinnabar::services {

inline constexpr std::string_view kRowTag = "kv/1";

inline bool is_row_record(const Fields& record) {
    return !record.empty() && record.size() <= 3 && record[0] == kRowTag;
}
inline bool is_marker(const Fields& record) {
    return record.size() == 1;
}

// An erase has no value.
inline Fields row_record(std::string_view key, std::optional<std::string_view> value) {
    Fields record;
    record.reserve(3);
    record.emplace_back(kRowTag);
    record.emplace_back(key);
    if (value) record.emplace_back(*value);
    return record;
}
inline std::string_view key_in(const Fields& record) {
    return record[1];
}
inline std::optional<std::string_view> value_in(const Fields& record) {
    if (record.size() < 3) return {};
    return record[2];
}

}  // namespace cinnabar::services

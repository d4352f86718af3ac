// The records and checkpoints of a LoggedState. They are stored in pools, so this never changes.
//
//   string      its length in LEB128, then its bytes
//   fields      strings, up to the end of whatever contains them
//   lock        a string of one flag byte, the first key, and the limit if it is kBounded
//   record      kind kStateRecord: a string that holds locks, then the user's fields
//   checkpoint  strings: kStateMagic, then one for each saved record, which holds its fields
//
// A record has the locks that its transaction has taken since its previous record.
#pragma once

#include <functional>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "base/byte_buffer.hpp"
#include "base/coding.hpp"
#include "cinnabar/logged_state.hpp"
#include "locks/lock_list.hpp"

namespace cinnabar::services {

inline constexpr uint16_t kStateRecord = 0x5301;
inline constexpr std::string_view kStateMagic = "cinnabar state 1";

inline Bytes as_bytes(std::string_view text) {
    return std::as_bytes(std::span(text));
}

// Removes a string from the front of `in`. If there is no whole one, `in` stays as it is.
std::optional<std::string_view> take_string(std::string_view& in);

void put_fields(ByteBuffer& out, const Fields& fields);
// Adds the fields as one string of a checkpoint.
void put_entry(ByteBuffer& out, const Fields& fields);
std::optional<Fields> parse_fields(std::string_view in);

struct StateRecord {
    std::vector<Lock> locks;
    Fields fields;
};
void put_lock(ByteBuffer& out, const LockView& lock);
std::string encode_record(std::span<const Lock> locks, const Fields& fields);
std::optional<StateRecord> parse_record(std::string_view in);

// Calls `load` with each record of the participant's checkpoint, if there is one.
// Errors: as Replay::next_checkpoint_piece; `malformed`, also if `load` returns false.
Result<void> read_checkpoint(Replay& replay, const std::function<bool(const Fields&)>& load,
                             const Error& malformed);

}  // namespace cinnabar::services

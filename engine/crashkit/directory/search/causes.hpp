// The cause of a violation is one line that stays the same from run to run. It groups violations,
// and names those that a team has accepted.
#pragma once

#include <string>
#include <string_view>

#include "crashkit/directory/model/recording.hpp"

namespace cinnabar::crash::directory {

inline constexpr std::string_view kCauseSeparator = " | ";
inline constexpr const char* kNoLostCall = "no single call";

// The text on one line, without what it quotes, and with N for each number.
std::string message_in_cause(const std::string& what);
// "write to 'N.log'". A temporary file is named after what it becomes in `whole`, which is the
// recording of the same program without a failure.
std::string call_in_cause(const Recording& recording, size_t call, const Recording& whole);

// In the entry, * stands for any text. An entry that names a lost call, but no earlier failure or
// crash, also matches a cause with one.
bool is_accepted_by(const std::string& entry, const std::string& cause);

}  // namespace cinnabar::crash::directory

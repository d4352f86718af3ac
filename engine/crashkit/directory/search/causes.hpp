// The cause of a violation is one line that stays the same from run to run. It groups violations,
// and names those that a team has accepted.
#pragma once

#include <string>
#include <string_view>

#include "crashkit/directory/model/recording.hpp"

namespace cinnabar::crash::directory {

inline constexpr std::string_view kCauseSeparator = " | ";

// The text on one line, without what it quotes, and with N for each word that has a digit.
std::string message_in_cause(const std::string& what);
// "write to 'N.log'". A temporary file is named after the file that it replaces.
std::string call_in_cause(const Recording& recording, size_t call);

// In the entry, * stands for any text. An entry without the earlier failure or crash also matches a
// cause with one.
bool is_accepted_by(const std::string& entry, const std::string& cause);

}  // namespace cinnabar::crash::directory

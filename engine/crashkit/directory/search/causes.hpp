// The cause of a violation is one line that stays the same from run to run. It groups violations,
// and names those that a team has accepted.
#pragma once

#include <string>
#include <string_view>

#include "crashkit/directory/model/timeline.hpp"

namespace cinnabar::crash::directory {

inline constexpr std::string_view kCauseSeparator = " | ";
inline constexpr const char* kNoLostCall = "no single call";

// The text on one line, without what it quotes, and with N for each number.
std::string message_in_cause(const std::string& what);
// "write to 'N.log'". A temporary file is named after what it becomes in `whole`, which is the
// recording of the same program without a failure.
std::string call_in_cause(const Recording& recording, size_t call, const Recording& whole);

// The size of a violation that blames this call: at how many lines of output, renames and removals
// a call like it has been made since the last of those, and is not durable. It depends only on the
// recording, and not on how far a search gets. A restart is counted apart from the run before it.
uint64_t times_unsynced(const Timeline& timeline, size_t blamed);

}  // namespace cinnabar::crash::directory

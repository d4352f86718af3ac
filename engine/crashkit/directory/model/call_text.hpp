// The words in which a report names calls, and the sync that is tried as a fix for a lost change.
#pragma once

#include <cstddef>
#include <string>
#include <string_view>
#include <vector>

#include "crashkit/directory/model/recording.hpp"
#include "crashkit/explain/finding.hpp"

namespace cinnabar::crash::directory {

// "rename of 'tmp' to 'state' (call 4)". Calls are numbered from 1.
std::string text_of_call(const Recording& recording, size_t call);
explain::Phrase phrase_of_call(const Recording& recording, size_t call);
std::string name_of_call(const Recording& recording, const Call& call);  // without its number
// What a crash at this time comes just before.
std::string text_of_time(const Recording& recording, Time time);
explain::Description describe_change(const Recording& recording, size_t change);
// The line that a print call wrote, without its line break.
std::string_view line_printed_by(const Recording& recording, size_t call);
// "objects/" for a path below the tested directory, and "db/" for that directory itself.
std::string directory_name(const Recording& recording, const std::string& path);

// For Call::function of a failure: "failed fsync (EIO)".
std::string failure_text(const std::string& function, int error);

struct SyncFix {
    std::string text;  // "an fsync of 'db/' after unlinking 'db-journal'"
    std::vector<Sync> syncs;
};
// A sync after the call that made this change, and after all calls like it.
SyncFix fix_for(const Recording& recording, size_t change);

}  // namespace cinnabar::crash::directory

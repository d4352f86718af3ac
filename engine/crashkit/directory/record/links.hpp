// Symbolic links that leave the tested directory, and those that leave it and lead back into it.
#pragma once

#include <optional>
#include <set>
#include <string>

#include "crashkit/trace/file_call.hpp"

namespace cinnabar::crash::directory {

// Where the link at `path` below `root` leads, as an absolute path. Links outside the root are
// resolved, and those inside it are not. Returns nothing for a relative link that never leaves.
std::optional<std::string> absolute_target(const std::string& root, const std::string& path,
                                           const std::string& target);

// Adds the link's target if it is outside the root and does not contain the root.
void note_if_outward(const std::string& root, const std::string& path, const std::string& target,
                     std::set<std::string>& outward);

// The path at or below `top` that the call is about to change, if there is one.
std::optional<std::string> changed_below(const FileCall& call, const std::string& top);

// The path outside the directory that the call is about to change through a link. A program may
// resolve links itself, so any change below the target of an outward link counts.
std::optional<std::string> escape_of(const FileCall& call, const std::set<std::string>& outward);

}  // namespace cinnabar::crash::directory

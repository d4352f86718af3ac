// Finds the other paths at which mounts show a folder, or a part of it. A command could reach the
// real files by them, so the view is mounted there too.
#pragma once

#include <filesystem>
#include <map>
#include <string>

namespace cinnabar::tool {

// Maps each such path to the path within the folder that it shows. Both are absolute.
using MountAliases = std::map<std::string, std::string>;

// `folder` is canonical. It throws if the table of mounts cannot be read.
MountAliases aliases_of(const std::filesystem::path& folder);

}  // namespace cinnabar::tool

// What every GoogleTest program links.
#pragma once

#include <string>
#include <string_view>

namespace cinnabar {

// Absolute paths in the source tree and in the build tree. Tests do not get them as macros, which
// would keep the compiler cache from reusing their objects in another clone.
std::string in_source_tree(std::string_view path);
std::string in_build_tree(std::string_view path);

}  // namespace cinnabar

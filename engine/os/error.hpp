// The one table from the system's error numbers to the library's errors.
#pragma once

#include <cerrno>
#include <filesystem>
#include <string>

#include "cinnabar/result.hpp"

namespace cinnabar {

// A path as it appears in a message.
inline std::string quoted(const std::filesystem::path& path) {
    return "'" + path.string() + "'";
}

namespace os {

Errc code_of(int number);
// "cannot DOING: reason; remedy". For disk_full, a caller may append ", or" and its own remedy.
Error system_error(int number, const std::string& doing);
// The same for a call on a file, which has just failed.
tl::unexpected<Error> failed_to(const char* verb, const std::filesystem::path& path,
                                int number = errno);

}  // namespace os
}  // namespace cinnabar

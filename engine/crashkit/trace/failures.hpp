// An Error or one of these exceptions ends a directory test. None of them crosses the public API.
#pragma once

#include <cerrno>
#include <cstring>
#include <stdexcept>
#include <string>

#include "base/throwing.hpp"

namespace cinnabar::crash {

// The recording cannot describe what the workload did. It becomes a violation of kind `misuse`.
class NotModelled : public std::runtime_error {
  public:
    using std::runtime_error::runtime_error;
};

// After a system call that has set errno.
[[noreturn]] inline void throw_system_error(const std::string& what) {
    throw_error(Errc::io, what + ": " + std::strerror(errno));
}

}  // namespace cinnabar::crash

// The exceptions that end a directory test. None of them crosses the public API.
#pragma once

#include <cerrno>
#include <cstring>
#include <new>
#include <stdexcept>
#include <string>
#include <type_traits>

#include "cinnabar/result.hpp"

namespace cinnabar::crash::directory {

// It becomes the Error of the run.
class Failed : public std::runtime_error {
  public:
    Failed(Errc code, const std::string& message) : std::runtime_error(message), code_(code) {}
    Errc code() const { return code_; }

  private:
    Errc code_;
};

// The recording cannot describe what the workload did. It becomes a violation of kind `misuse`.
class NotModelled : public std::runtime_error {
  public:
    using std::runtime_error::runtime_error;
};

// After a system call that has set errno.
[[noreturn]] inline void throw_system_error(const std::string& what) {
    throw Failed(Errc::io, what + ": " + std::strerror(errno));
}

// Calls `call`, and turns what it throws into an error.
template <class T, class Call>
Result<T> caught(const Call& call) {
    try {
        if constexpr (std::is_void_v<decltype(call())>) {
            call();
            return {};
        } else {
            return call();
        }
    } catch (const Failed& failure) {
        return fail(failure.code(), failure.what());
    } catch (const std::bad_alloc&) {
        return fail(Errc::no_memory,
                    "out of memory; test a smaller directory or a shorter workload");
    } catch (const std::exception& failure) {
        return fail(Errc::io, failure.what());
    }
}

}  // namespace cinnabar::crash::directory

// Within a benchmark an Error is thrown, since any failure ends the run.
#pragma once

#include <string>
#include <system_error>

#include "base/throwing.hpp"
#include "os/error.hpp"

namespace cinnabar::bench {

// As `caught`, and it names what the system has refused.
template <class Body>
auto catch_errors(const Body& body) -> decltype(caught(body)) try {
    return caught(body);
} catch (const std::system_error& error) {
    if (error.code() == std::errc::resource_unavailable_try_again)
        return fail(Errc::no_resource, "cannot start a thread; raise ulimit -u or ulimit -v");
    return fail(os::code_of(error.code().value()), error.what());
}

// Checks the result of a system call on a file.
inline void or_throw(bool has_worked, const char* verb, const std::string& path) {
    if (!has_worked) throw os::failed_to(verb, path).value();
}

}  // namespace cinnabar::bench

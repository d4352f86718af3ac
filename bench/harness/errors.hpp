// Within a benchmark an Error is thrown, since any failure ends the run.
#pragma once

#include <string>
#include <system_error>
#include <type_traits>
#include <utility>

#include "os/error.hpp"

namespace cinnabar::bench {

[[noreturn]] inline void throw_error(Errc code, std::string message) {
    throw Error{code, std::move(message), std::nullopt, std::nullopt};
}

template <class T>
T or_throw(Result<T> result) {
    if (!result) throw std::move(result.error());
    if constexpr (!std::is_void_v<T>) return std::move(*result);
}

// Returns what `body` returns, or the error that it throws.
template <class Body, class Value = std::invoke_result_t<Body>>
Result<Value> catch_errors(const Body& body) try {
    if constexpr (std::is_void_v<Value>) {
        body();
        return {};
    } else {
        return body();
    }
} catch (const Error& error) {
    return fail(error);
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

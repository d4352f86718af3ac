// For modules in which a failure is a thrown Error. Their public calls turn it into a Result.
#pragma once

#include <exception>
#include <new>
#include <string>
#include <type_traits>
#include <utility>

#include "cinnabar/result.hpp"

namespace cinnabar {

[[noreturn]] inline void throw_error(Errc code, std::string message) {
    throw Error{code, std::move(message), std::nullopt, std::nullopt};
}

template <class T>
T value_of(Result<T> result) {
    if (!result) throw Error(std::move(result.error()));
    if constexpr (!std::is_void_v<T>) return std::move(*result);
}

// Returns what `call` returns, or the Error that it throws, or no_memory.
template <class Call>
auto caught(const Call& call) -> Result<decltype(call())> {
    try {
        if constexpr (std::is_void_v<decltype(call())>)
            return call(), Result<void>();
        else
            return call();
    } catch (Error& error) {
        return fail(std::move(error));
    } catch (const std::bad_alloc&) {
        return fail(Errc::no_memory,
                    "out of memory; work on less data at a time, or raise the limit");
    }
}

// For a call that uses std::filesystem or another library. Their exceptions become `io`.
template <class Call>
auto caught_any(const Call& call) -> decltype(caught(call)) {
    try {
        return caught(call);
    } catch (const std::exception& error) {
        return fail(Errc::io, error.what());
    }
}

}  // namespace cinnabar

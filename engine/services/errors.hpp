// Within this module a failure is a thrown Error. The public calls turn it into a Result.
#pragma once

#include <new>
#include <string>
#include <type_traits>
#include <utility>

#include "cinnabar/result.hpp"

namespace cinnabar::services {

[[noreturn]] inline void throw_error(Errc code, std::string message) {
    throw Error{code, std::move(message), std::nullopt, std::nullopt};
}

template <class T>
T value_of(Result<T>&& result) {
    if (!result) throw Error(std::move(result.error()));
    if constexpr (!std::is_void_v<T>) return std::move(*result);
}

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
        return fail(Errc::no_memory, "there is no memory for the call: use smaller pieces");
    }
}

}  // namespace cinnabar::services

// Within the bindings an Error is thrown. At the border it becomes a number, and a sentence of the
// thread's.
#pragma once

#include <string>
#include <type_traits>
#include <utility>

#include "cinnabar.h"
#include "cinnabar/result.hpp"

namespace cinnabar::c {

inline constexpr int32_t kErrorsFrom = -310'000;
constexpr int32_t code_of(Errc code) {
    return kErrorsFrom - static_cast<int32_t>(code);
}
// A number that is none of CNB_E_* becomes `failed`.
constexpr Errc errc_of(int32_t code) {
    if (CNB_PROGRAM_CODE(code) < 0 && (code > CNB_E_INVALID_ARGUMENT || code < CNB_E_NO_MEMORY))
        return Errc::failed;
    return static_cast<Errc>(kErrorsFrom - code);
}

static_assert(code_of(program_errc(7)) == CNB_PROGRAM_ERROR(7));

// With one of CNB_E_*.
[[noreturn]] void refuse(int32_t code, std::string why);

template <class T>
T must(Result<T>&& result) {
    if (!result) throw std::move(result.error());
    if constexpr (!std::is_void_v<T>) return std::move(*result);
}

// Refuses if the program's calls of cinnabar.h reach another copy of the library than this one.
void check_only_library();

// How many calls of this thread have failed.
uint64_t count_failed_calls();
// The error that a callback means by the negative result `code`. If the thread's last failed call
// had this code and came after the first `failed_before`, it is that call's error.
Error error_of_callback(int32_t code, uint64_t failed_before);

// A handle of the failing call has been closed meanwhile. That has ended the transactions which
// were made from it, so the call reports `closed` in place of `not_found`.
void note_close_during_call() noexcept;

// Makes it the last error of this thread, and returns its code.
int32_t note_error(const Error& error) noexcept;
// Within a handler of any exception.
int32_t note_error() noexcept;

// The body of each function of the ABI.
template <class Body>
int32_t guarded(const Body& body) noexcept {
    try {
        if constexpr (std::is_void_v<decltype(body())>)
            return body(), CNB_OK;
        else
            return body();
    } catch (...) {
        return note_error();
    }
}

}  // namespace cinnabar::c

// Places at which a test has a process killed: around every force and every message. Who kills from
// outside never hits the same one twice.
//
//   CINNABAR_CRASH_AT="sent voted:3"     this process kills itself when it is there the third time
//
// Without the variable a place costs a look at a flag.
#pragma once

#include <atomic>
#include <string_view>

namespace cinnabar {

namespace detail {
extern std::atomic<bool> may_have_crash_place;  // It is true until the variable has been read.
void pass_crash_place(std::string_view verb, std::string_view what);
}  // namespace detail

// What is about to be done, or has been: "force", "forced", "send voted", "sent voted".
// engine/doc/internals/TESTING.md lists them.
inline void crash_place(std::string_view verb, std::string_view what = {}) {
    if (detail::may_have_crash_place.load(std::memory_order_relaxed)) [[unlikely]]
        detail::pass_crash_place(verb, what);
}

}  // namespace cinnabar

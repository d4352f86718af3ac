// Traces the programs of a --file test as --dir does. The preloaded library records the mapped
// file, and this adds what the workload acknowledges by other ways (observation.hpp).
//
// Both functions are called in a child process with one thread, and end that process.
#pragma once

#include <functional>
#include <string>

#include "crashkit/mapped/record/notes.hpp"

namespace cinnabar::crash::command {

// `become` does not return. If the system forbids tracing, it has not run, and there is a
// kUntracedNote. A kill of the calling process kills the workload.
[[noreturn]] void watch_workload(const std::function<void()>& become, const std::string& file,
                                 const Notes& notes);

// The note has the program's UsedPaths.
inline constexpr const char* kLookedAtNote = "looked-at";
[[noreturn]] void watch_looks(const std::function<void()>& become, const Notes& notes);

}  // namespace cinnabar::crash::command

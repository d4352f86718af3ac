// Runs a program of a --file test until it ends, and records it.
#pragma once

#include <chrono>
#include <cstdint>
#include <functional>
#include <string>
#include <string_view>

#include "cinnabar/result.hpp"
#include "crashkit/command/request.hpp"

namespace cinnabar::crash::command {

#ifdef CINNABAR_WITH_INSTRUCTIONS
inline constexpr bool kCanTraceInstructions = true;
#else
inline constexpr bool kCanTraceInstructions = false;
#endif

inline constexpr const char* kTransactionsRemark =
    "limit: a hardware transaction that stores to the file aborts while stores are traced, so only "
    "its fallback is tested, and a program without one never ends";

// It ends a replay line whose run would have had another recording in release 0.5.0. A line without
// it is replayed by the rules of that release.
inline constexpr std::string_view kCurrentRulesMark = " rules=2";

inline Rules rules_for(const RunRequest& request) {
    const bool has_mark = request.replay.find(kCurrentRulesMark) != std::string::npos;
    return request.replay.empty() || has_mark ? Rules::current : Rules::first;
}

// A program that is recorded with the preloaded library.
struct Recorded {
    std::function<void()> become;  // It is called in a child, and does not return.
    std::string file;
    Notes notes;
    std::chrono::milliseconds time_max{0};
    // Otherwise its other processes are killed when the first one ends.
    bool waits_for_descendants = false;
    bool is_traced = false;  // See workload_watcher.hpp.
};

// Returns how the program has ended, if not well: "the workload died: Killed". All its processes
// are killed if it takes too long, or if this program gets a signal. Errors: not_found (the library
// is not installed), io.
Result<std::string> record(const RunRequest& request, const Recorded& program);
// The same without the library or a tracer.
Result<std::string> run_to_end(const RunRequest& request, const Recorded& program);

}  // namespace cinnabar::crash::command

// The cases of cinnabar_service_bench, and what they share. Each compares two ways of doing one
// thing in interleaved rounds.
#pragma once

#include <chrono>
#include <filesystem>
#include <functional>
#include <string>

#include "cinnabar/log.hpp"
#include "harness/run.hpp"

namespace cinnabar::service_bench {

using Clock = std::chrono::steady_clock;
inline constexpr uint64_t kMiB = uint64_t{1} << 20;

// An empty folder on a medium.
struct Place {
    std::string name;
    std::filesystem::path folder;
    OpenOptions options;
    bench::Run& run;
    bench::Json& rows;

    // Replaces the pool of this name with a new one.
    std::filesystem::path create(const std::string& pool, const CreateOptions& sizes) const;
};

inline double seconds_since(Clock::time_point start) {
    return std::chrono::duration<double>(Clock::now() - start).count();
}

// These add a row. The ratio is `measured` over `reference`.
void compare(const Place& place, const std::string& what, const char* unit,
             const std::function<double()>& measured, const std::function<double()>& reference);
void report(const Place& place, const std::string& what, const char* unit, double value);

void large_records(const Place& place);
void checkpoints(const Place& place);
void tailing(const Place& place);
void growing(const Place& place);
void opening(const Place& place);
void mirroring(const Place& place);
void scaling(const Place& place);

}  // namespace cinnabar::service_bench

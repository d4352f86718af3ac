// The choices of one round, which follow from the seed and the round's number. Timing decides which
// call meets the fault.
#pragma once

#include <chrono>
#include <cstdint>
#include <filesystem>
#include <random>
#include <string>
#include <vector>

#include "cinnabar/log.hpp"

namespace cinnabar::disk_faults {

inline constexpr uint64_t kKiB = 1024;
inline constexpr uint64_t kMiB = 1024 * kKiB;
inline constexpr size_t kStreamsMax = 3;
inline constexpr size_t kWritersMax = 2 * kStreamsMax;

class Random {
  public:
    Random(uint64_t seed, uint64_t sequence);

    // Both bounds are included.
    uint64_t between(uint64_t low, uint64_t high) { return low + engine_() % (high - low + 1); }
    // The same, but each power of two is equally likely. `low` is above 0.
    uint64_t scaled(uint64_t low, uint64_t high);
    bool one_in(uint64_t count) { return engine_() % count == 0; }

  private:
    std::mt19937_64 engine_;
};

enum class Fault : uint8_t { block, shutdown, full };

struct Plan {
    Plan(uint64_t test_seed, uint64_t round, const std::filesystem::path& root);
    std::string describe() const;

    uint64_t seed = 0;  // For the choices that the threads make as they go.
    std::filesystem::path folder, pool;
    std::filesystem::path mirror;  // Empty if there is none.
    bool overwrites_in_place = false;
    CreateOptions create;
    OpenOptions open;
    uint64_t grown_bytes_max = 0;
    std::vector<Writers> streams;
    std::vector<size_t> stream_of_writer;
    bool closes = false;  // Otherwise the writer's process exits with the log open.

    Fault fault = Fault::block;
    std::chrono::microseconds before_fault{}, after_fault{};
    bool waits_for_write = false;  // The fault begins while the device writes.
    bool is_transient = false;     // The fault ends while the writers still run.
    bool remounts = false;         // The repair includes a remount.
};

// The names in the pool's tables. A stream of the workload has a service of its own name.
std::string stream_name(size_t stream);
std::string row_name(size_t row);
// This stream gets no records. It has the services that come and go, and one of its own name.
inline constexpr const char* kIdleStream = "idle";

}  // namespace cinnabar::disk_faults

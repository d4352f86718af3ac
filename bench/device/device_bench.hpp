// `cinnabar bench device`: whether the storage under a folder is good for a log.
//
// The cases take turns, and nothing is emulated. "cinnabar" forces each record into a log.
// "fdatasync" appends to a preallocated file with write and fdatasync, as etcd's log does, and as
// fio does with `--rw=write --ioengine=sync --fdatasync=1`. "fsync" extends its file, as most
// hand-written logs do. Unless the user has chosen the writers or a rate, the log also runs with 32
// writers, and with 32 requests in flight.
#pragma once

#include <chrono>

#include "harness/run.hpp"

namespace cinnabar::bench {

inline constexpr uint64_t kDeviceWritersMax = 256, kDeviceRateMax = 1'000'000;
inline constexpr uint64_t kBackgroundUnlimited = UINT64_MAX;

struct DeviceBenchOptions {
    std::string folder;
    double seconds = 10;
    uint64_t record_bytes = 2300;  // The usual advice for etcd gives fio this size.
    // The report has a failure if the p99 of cinnabar or of fdatasync is above it, if they cannot
    // keep up with the rate, or if the forces cannot be durable.
    std::optional<std::chrono::nanoseconds> p99_max = {};
    std::optional<uint64_t> writers = {};
    std::optional<uint64_t> forces_per_s = {};  // It is the rate of all writers together.
    std::optional<uint64_t> background_bytes_per_s = {};
};

Report measure_device(Run& run, const DeviceBenchOptions& options);
// It needs check_html_support() to succeed.
std::string device_page(const Json& report);

}  // namespace cinnabar::bench

// `cinnabar bench device`: whether the storage under a folder is good for a log.
//
// Four cases take turns, and nothing is emulated. One writer forces each record into a log. Another
// appends to a preallocated file with write and fdatasync, as etcd's log does, and as fio does with
// `--rw=write --ioengine=sync --fdatasync=1`. The log then has 32 writers, and 32 requests in
// flight.
#pragma once

#include <chrono>

#include "harness/run.hpp"

namespace cinnabar::bench {

struct DeviceBenchOptions {
    std::string folder;
    double seconds = 10;
    uint64_t record_bytes = 2300;  // The usual advice for etcd gives fio this size.
    // The report has a failure if either p99 is above it, or if the forces cannot be durable.
    std::optional<std::chrono::nanoseconds> p99_max = {};
};

Report measure_device(Run& run, const DeviceBenchOptions& options);
// It needs check_html_support() to succeed.
std::string device_page(const Json& report);

}  // namespace cinnabar::bench

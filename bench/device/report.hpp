// What the rows of the device benchmark say about the storage.
#pragma once

#include "device/device_bench.hpp"
#include "harness/storage.hpp"

namespace cinnabar::bench {

// `measured` has the keys results and load. The first two rows are cinnabar's and fdatasync's.
Report device_report(Run& run, const DeviceBenchOptions& options, Json measured,
                     const Storage& storage, const MediumInfo& medium);

}  // namespace cinnabar::bench

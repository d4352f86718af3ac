// Runs a workload through rounds of faults, and judges what each open finds.
//
// Every round ends with a power failure, after which an open must succeed and hold all that was
// acknowledged. In most rounds, writes fail before that, and the workload is then opened again with
// the page cache intact. That open may be refused. What it accepts counts as acknowledged.
#pragma once

#include <cstdint>
#include <memory>
#include <string>

#include "disk.hpp"
#include "workload.hpp"

namespace cinnabar::faults {

// A fault of the test's own, which the rounds must notice.
enum class Control : uint8_t { none, no_syncs, no_flushes };

struct Tally {
    uint64_t rounds = 0;
    uint64_t steps = 0;     // that were acknowledged
    uint64_t errors = 0;    // Failed writes that the library reported.
    uint64_t reopened = 0;  // Writers that went on after a failed write.
    uint64_t refused = 0;   // Writers that could not, although the file system still worked.
    uint64_t losses = 0;
    uint64_t signals = 0;
};

// Throws std::invalid_argument for an unknown name.
std::unique_ptr<Workload> make_workload(const std::string& name, Progress& progress);

// Prints each loss and signal, with the events that led to it. It stops at the first loss.
Tally run_rounds(Disk& disk, const std::string& workload, uint64_t rounds, uint64_t seed,
                 Control control);

}  // namespace cinnabar::faults

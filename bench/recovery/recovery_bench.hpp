// `cinnabar bench recovery`: what recovery costs on this machine.
#pragma once

#include <array>

#include "harness/run.hpp"

namespace cinnabar::bench {

struct RecoveryBenchOptions : Options {
    uint64_t scan_bytes = 0;  // The streams' total. 0: 256 MiB, or 64 MiB in a quick run.
    uint64_t log_bytes = 0;   // That of the log that is reopened. 0: 1 GiB, or 128 MiB.
};

Report measure_recovery(Run& run, RecoveryBenchOptions options);

// The benchmark starts this program again with the verb, and main() must then call the function.
inline constexpr const char* kRecoveryWriterVerb = "bench-recovery-writer";
int recovery_writer_main(int argc, char** argv);

using RecoveryRecord = std::array<uint64_t, 32>;
RecoveryRecord recovery_record(uint64_t number);

// Verifies streams that no recorded durable LSN covers, as recovery does, on one thread and on two.
// That takes turns with a bare read of the same bytes. All pages are mapped beforehand.
Json measure_scans(Run& run, const RecoveryBenchOptions& options, const Scratch& scratch);
uint64_t scan_pool_bytes(uint64_t scan_bytes);

}  // namespace cinnabar::bench

// `cinnabar bench commit`: what a transaction costs within one process.
//
// A transaction begins, each participant enters it and, if it votes `recoverable`, writes 64 bytes,
// and it commits. That takes turns with forced appends of 64 bytes to another log on the same
// medium. The media are memory, the same with delays at each fence, and a file on a disk. Then
// several threads commit at once, in turns with one. At the end the log is opened again, and must
// know every transaction.
#pragma once

#include "harness/run.hpp"

namespace cinnabar::bench {

struct CommitBenchOptions : Options {
    // So many threads commit at once on the disk, 1 to 256. In memory, two threads are measured,
    // and those of these numbers for which there are cores. One thread is always measured.
    std::vector<uint32_t> threads = {8, 32};
};

Report measure_commits(Run& run, const CommitBenchOptions& options);

}  // namespace cinnabar::bench

// cinnabar bench memory: recoverable memory and transactional files, beside what people use today.
// Each row compares two rates that are measured in turns, and has the median of the rounds' ratios.
#pragma once

#include <iosfwd>
#include <nlohmann/json_fwd.hpp>
#include <string>
#include <vector>

#include "force/force_bench.hpp"

namespace cinnabar::bench {

struct MemoryBenchOptions {
    std::string directory;       // For emulated persistent memory. Empty: chosen by free space.
    std::string disk_directory;  // Likewise. If there is no disk, its rows are left out.
    std::string program;         // The path of `cinnabar`, for the row on `cinnabar atomic`.
    bool quick = false;
};

struct MemoryRow {
    std::string name, baseline;
    double per_s = 0, baseline_per_s = 0;
    Quartiles ratio;
};

struct MemoryBenchReport {
    std::vector<MemoryRow> rows;
    std::vector<std::string> notes;
    bool verified = true;  // The balances were right after each recovery.

    bool all_verified() const { return verified; }
};

// It must be called before the process has used libpmem or started a thread. Its files are gone at
// return. Errors: not_found, permission, disk_full, io, failed (a signal came).
Result<MemoryBenchReport> run_memory_bench(const MemoryBenchOptions& options, Progress& progress);

void print_table(const MemoryBenchReport& report, std::ostream& out);
nlohmann::json to_json(const MemoryBenchReport& report);

}  // namespace cinnabar::bench

// What a transaction costs on this machine, over services of one process. This is the benchmark
// behind `cinnabar bench commit`.
//
// A transaction begins, each of its services enters it and, if it votes `recoverable`, writes 64
// bytes, and it commits. All of that is timed, in slices, in turns with forced appends of 64 bytes
// to another log on the same medium: each round gives one ratio. Beside the memory at hand it runs
// on what slower media would make of it (a delay at each fence, from published figures), and on a
// file on a disk. At the end the log is opened again, and must know every transaction.
//
// In memory and on the disk, several threads then commit at once, in turns with a single thread.
// The ratio of their rates shows how commits scale with cores, and the gain of group commit.
#pragma once

#include <iosfwd>
#include <nlohmann/json_fwd.hpp>
#include <optional>
#include <string>
#include <vector>

#include "cinnabar/vote.hpp"
#include "force/force_bench.hpp"

namespace cinnabar::bench {

struct CommitBenchOptions {
    std::string directory;           // empty: where the most room is, memory first
    std::string disk_directory;      // likewise, on a disk
    std::optional<Emulate> emulate;  // absent: cache_line on tmpfs, no elsewhere
    bool quick = false;              // fewer services and rounds
    uint32_t rounds = 0;             // 0: 9, or 3 if quick
    // Numbers of threads that commit at once on the disk, 1 to 256. One thread is always measured.
    // In memory, two threads are measured, and those of these numbers for which there are cores.
    std::vector<uint32_t> threads = {8, 32};
};

struct CommitMedium {
    std::string name;
    std::string source;     // of the delay; empty: there is none
    uint32_t fence_ns = 0;  // added to each fence
    bool on_disk = false;
};

struct CommitRow {
    std::string medium;
    uint32_t services = 0;
    std::string votes;  // "recoverable", ..., "half": recoverable and volatile in turns
    // Of each round: the median transaction, and the median forced append.
    std::vector<double> round_ns;
    std::vector<double> round_append_ns;
    std::vector<double> round_commits_per_s;
    double p99_ns = 0;
    double forces_per_commit = 0;

    Quartiles p50_ns() const;
    Quartiles commits_per_s() const;
    Quartiles ratio_to_append() const;
};

// Threads that commit at once. Each transaction has two recoverable participants in memory, and one
// on the disk. All threads use the same participants.
struct CommitThreadsRow {
    uint32_t threads = 1;
    std::vector<double> round_commits_per_s;
    Quartiles ratio_to_one_thread;  // of the rates, round by round
};

struct CommitBenchReport {
    Environment environment;
    bool quick = false;
    std::vector<CommitMedium> media;  // that were tried
    std::vector<CommitRow> rows;
    std::vector<CommitThreadsRow> memory_threads;
    std::vector<CommitThreadsRow> disk_threads;  // empty without a disk
    bool verified = true;                        // what had committed was there afterwards

    bool all_verified() const { return verified; }
};

// The files it makes are gone at return.
// Errors: invalid_argument, not_found, permission, disk_full, io, failed (a signal came).
Result<CommitBenchReport> run_commit_bench(const CommitBenchOptions& options, Progress& progress);

void print_table(const CommitBenchReport& report, std::ostream& out);
nlohmann::json to_json(const CommitBenchReport& report);

}  // namespace cinnabar::bench

// What a log force costs on this machine: cinnabar, the floor and what people use today, in one
// run, on one medium, in interleaved slices. This is the benchmark behind `cinnabar bench force`.
//
// A cell is one combination of record size, threads, records per force and kind of segments. Every
// engine lives in a process of its own for the whole run (some are configured by process-wide
// switches), is told to run one slice at a time, and waits while the others run theirs. A round is
// one slice of every engine; the mean time of a record comes from slices in which the clock is read
// once per batch, the percentiles from separate slices in which every force is timed: the append
// that carries the force, its timer included. Ratios are taken round by round. At the end of each
// cell every engine closes, opens again and compares what is on its medium with what it was told to
// append.
#pragma once

#include <array>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "harness/run.hpp"
#include "rivals/engine.hpp"

namespace cinnabar::bench {

// What a program started with kWorkerVerb as its first argument returns from main at once. The
// engines run in such children of the program that calls run_force_bench, started as itself.
inline constexpr const char* kWorkerVerb = "bench-worker";
int bench_worker_main(int argc, char** argv);

// `directory` may be a DAX device. A quick run has few cells and ends within 20 s. There are 11
// rounds, or 5 in a quick run.
struct ForceBenchOptions : Options {
    bool overwrite_device = false;  // Otherwise a DAX device must hold zeros.
    ModelledLatency modelled;       // Engines that cannot add it are left out.

    // A given axis replaces the planned cells by all combinations of the four axes; those left
    // empty then hold 256 B, one thread, a force every record, warm segments.
    std::vector<uint32_t> record_bytes;       // 8 to 1048576
    std::vector<uint32_t> threads;            // 1 to 256
    std::vector<uint32_t> records_per_force;  // 1 to 1024
    std::vector<Segments> segments;
    std::string trace;              // a file whose line lengths are record sizes too
    std::vector<std::string> only;  // engines by name; empty: all. floor always runs

    uint32_t slice_ms = 0;    // 1 to 50; 0: 20, or what a quick run has time for
    uint64_t area_bytes = 0;  // of each engine; 0: 256 MiB (128 if quick), or what the room allows
};

struct Row {
    std::string engine;
    Cell cell;
    Taken taken = {};
    std::string file_system = {};
    double bytes_mean = 0;        // The mean size of a record.
    Series round_record_ns = {};  // The time of a record, as one thread sees it.
    double record_ns_mean = 0;    // The median of those.
    double records_per_s = 0;     // The rate of all threads.
    Histogram force_ns = {};
    Work work = {};  // The sum of the slices that do not time each force.
    // These compare times, so below 1 is faster. They are absent if the baseline has no result.
    std::optional<Quartiles> ratio_to_floor = {}, ratio_to_libpmemlog = {};
    std::optional<Quartiles> ratio_to_fdatasync = {}, ratio_to_fdatasync_frames = {};
    std::optional<Quartiles> ratio_to_direct = {}, ratio_to_direct_frames = {};
    bool verified = false;
    std::string verify_message = {};
    std::optional<Error> error = {};  // Then the engine has measured nothing in this cell.

    // Both are absent outside the page domain. The bytes are the kernel's count, and are absent
    // where it counts none.
    std::optional<double> bytes_written_per_force() const;
    std::optional<double> records_per_sync() const;
    std::optional<double> processor_ns_per_record() const;  // Absent if nothing was measured.
};

struct Skipped {
    std::string engine;
    std::string reason;
    std::optional<Cell> cell;  // absent: of the whole run
};

struct Baseline {
    const char* engine;
    const char* key;
    std::optional<Quartiles> Row::*ratio;
};
inline constexpr std::array kBaselines = {
    Baseline{"floor", "ratio_to_floor", &Row::ratio_to_floor},
    Baseline{"libpmemlog", "ratio_to_libpmemlog", &Row::ratio_to_libpmemlog},
    Baseline{"fdatasync", "ratio_to_fdatasync", &Row::ratio_to_fdatasync},
    Baseline{"fdatasync_frames", "ratio_to_fdatasync_frames", &Row::ratio_to_fdatasync_frames},
    Baseline{"o_direct", "ratio_to_direct", &Row::ratio_to_direct},
    Baseline{"o_direct_frames", "ratio_to_direct_frames", &Row::ratio_to_direct_frames}};

struct ForceBenchReport {
    Environment environment;
    Quartiles noise;  // That of the floor's rounds.
    bool quick = false;
    uint32_t slice_ms = 0;
    std::string trace;
    std::vector<Row> rows;
    std::vector<Skipped> skipped;

    bool all_verified() const;  // what was measured
    const Row* first_failed() const;
    const Row* find(std::string_view engine, const Cell& cell) const;
};

// Runs the benchmark. The files it makes are gone at return. A rival that cannot run here is in
// `skipped` with its reason; a row that failed or did not verify is in the report, not an error.
// While it runs SIGINT, SIGTERM and SIGHUP are handlers of its own.
// Errors: failed (such a signal came), invalid_argument (an option), not_found, permission (a
// directory, the trace), disk_full (no place with room; each is named), io, and why the floor or
// cinnabar could not be prepared.
Result<ForceBenchReport> run_force_bench(const ForceBenchOptions& options, Progress& progress);

// Describes each engine in a line: all of them, or those that have a row in the report.
std::string engine_lines(const ForceBenchReport* report = nullptr);

// The summary fits one screen, unless there are many failures to list.
std::string summary_of(const ForceBenchReport& report);
std::string details_of(const ForceBenchReport& report);
// It needs check_html_support() to succeed.
std::string page_of(const ForceBenchReport& report);

// {"schema": 1, "environment": {...}, "results": [...], "skipped": [...]}
Json to_json(const ForceBenchReport& report);
Json to_json(const Row& row);

}  // namespace cinnabar::bench

// The report of the commit benchmark: numbers, table, JSON.
#include <algorithm>
#include <cstdio>
#include <nlohmann/json.hpp>
#include <ostream>

#include "commit/commit_bench.hpp"
#include "force/environment.hpp"

namespace cinnabar::bench {

namespace {

std::string time_text(double ns) {
    char buffer[32];
    if (ns < 10'000)
        std::snprintf(buffer, sizeof buffer, "%.0f ns", ns);
    else if (ns < 10'000'000)
        std::snprintf(buffer, sizeof buffer, "%.0f us", ns / 1000);
    else
        std::snprintf(buffer, sizeof buffer, "%.0f ms", ns / 1'000'000);
    return buffer;
}

void print_row(const CommitRow& row, std::ostream& out) {
    char line[160];
    std::snprintf(line, sizeof line, "  %8u  %-12s %9s %9s %11.0f %9.1f %8.2f\n", row.services,
                  row.votes.c_str(), time_text(row.p50_ns().median).c_str(),
                  time_text(row.p99_ns).c_str(), row.commits_per_s().median,
                  row.ratio_to_append().median, row.forces_per_commit);
    out << line;
}

void print_threads(const char* title, const std::vector<CommitThreadsRow>& rows,
                   std::ostream& out) {
    if (rows.empty()) return;
    out << "\n" << title << "\n   threads   commits/s   x one thread\n";
    for (const CommitThreadsRow& row : rows) {
        char line[80];
        std::snprintf(line, sizeof line, "  %8u %11.0f %14.2f\n", row.threads,
                      quartiles(row.round_commits_per_s).median, row.ratio_to_one_thread.median);
        out << line;
    }
}

nlohmann::json threads_json(const std::vector<CommitThreadsRow>& rows) {
    nlohmann::json all = nlohmann::json::array();
    for (const CommitThreadsRow& row : rows) {
        all.push_back({{"threads", row.threads},
                       {"rounds", row.round_commits_per_s.size()},
                       {"commits_per_s", to_json(quartiles(row.round_commits_per_s))},
                       {"ratio_to_one_thread", to_json(row.ratio_to_one_thread)}});
    }
    return all;
}

}  // namespace

Quartiles CommitRow::p50_ns() const {
    return quartiles(round_ns);
}
Quartiles CommitRow::commits_per_s() const {
    return quartiles(round_commits_per_s);
}
Quartiles CommitRow::ratio_to_append() const {
    return ratio_quartiles(round_ns, round_append_ns);
}

void print_table(const CommitBenchReport& report, std::ostream& out) {
    const Environment& e = report.environment;
    out << "cinnabar " << e.version << ", transactions on " << e.cpu << ", " << e.cores
        << (e.cores == 1 ? " core, " : " cores, ") << e.kernel << "\n"
        << "memory: " << e.medium.file_system << " at " << e.medium.directory << ", "
        << (!e.floor.emulated          ? name_of_real_memory(e)
            : e.emulate != Emulate::no ? "EMULATED: this is not persistent memory"
                                       : "page cache: durable by msync only")
        << "; build: " << e.build_type << ", " << e.compiler << "; medians; "
        << static_cast<int>(e.seconds) << " s\n"
        << "appends: the commit time in units of one forced 64 B append on the same medium\n";
    for (const CommitMedium& medium : report.media) {
        out << "\n" << medium.name;
        if (medium.fence_ns != 0)
            out << ": MODELLED, " << time_text(medium.fence_ns) << " at each fence ("
                << medium.source << ")";
        out << "\n  services  vote              p50       p99   commits/s   appends   forces\n";
        for (const CommitRow& row : report.rows)
            if (row.medium == medium.name) print_row(row, out);
    }
    print_threads("memory here, concurrent commits, two recoverable participants",
                  report.memory_threads, out);
    print_threads("file on a disk, concurrent commits, one recoverable participant",
                  report.disk_threads, out);
    out << (report.verified ? "\nAfter reopening, the logs contained every transaction.\n"
                            : "\nAfter reopening, the logs DID NOT CONTAIN every transaction.\n");
}

nlohmann::json to_json(const CommitBenchReport& report) {
    nlohmann::json results = nlohmann::json::array();
    for (const CommitRow& row : report.rows) {
        const auto medium =
            std::ranges::find(report.media, row.medium, [](const auto& one) { return one.name; });
        results.push_back({{"medium", row.medium},
                           {"modelled_fence_ns", medium->fence_ns},
                           {"source", medium->source},
                           {"services", row.services},
                           {"votes", row.votes},
                           {"rounds", row.round_ns.size()},
                           {"p50_ns", to_json(row.p50_ns())},
                           {"commits_per_s", to_json(row.commits_per_s())},
                           {"p99_ns", row.p99_ns},
                           {"ratio_to_forced_append", to_json(row.ratio_to_append())},
                           {"forces_per_commit", row.forces_per_commit}});
    }
    nlohmann::json environment = to_json(report.environment);
    environment["quick"] = report.quick;
    return {{"schema", 1},
            {"environment", environment},
            {"results", results},
            {"memory_threads", threads_json(report.memory_threads)},
            {"disk_threads", threads_json(report.disk_threads)},
            {"verified", report.verified}};
}

}  // namespace cinnabar::bench

// The report of the benchmark between processes: table and JSON.
#include <cstdio>
#include <nlohmann/json.hpp>
#include <ostream>

#include "nodes/nodes_bench.hpp"

namespace cinnabar::bench {

std::string with_spread(const Quartiles& q, int digits) {
    char text[80];
    std::snprintf(text, sizeof text, "%.*f (%.*f to %.*f)", digits, q.median, digits, q.q1, digits,
                  q.q3);
    return text;
}

namespace {

const char* votes_of(const NodesRow& row) {
    return row.votes_on_reply ? "on reply" : "asked";
}
const char* way_of(const NodesRow& row) {
    return row.is_relayed ? "tree" : "flat";
}

}  // namespace

void print_heading(const Environment& environment, const std::string& medium, uint32_t rounds,
                   std::ostream& out, const char* route) {
    const Environment& e = environment;
    out << "cinnabar " << e.version << ", transactions between processes on " << e.cpu
        << ", cores: " << e.cores << "\n"
        << "logs: " << medium << "; " << route << "; build: " << e.build_type << "\n"
        << "medians (quartiles) of " << rounds << " rounds; " << static_cast<int>(e.seconds)
        << " s\n";
}

void print_table(const NodesBenchReport& report, std::ostream& out) {
    print_heading(report.environment, report.medium, report.rounds, out);
    out << "p50, p99: from the last reply until the owner has the outcome; rounds: that time in "
           "parallel\n"
        << "empty calls to as many servers; messages and forces: counted at all nodes / budget;\n"
        << "tree: messages are relayed along the calls, and each counts once\n\n"
        << "votes     route servers  depth                  p50 us   p99 us  rounds  commits/s  "
           "messages  forces\n";
    char line[200];
    for (const NodesRow& row : report.rows) {
        std::snprintf(line, sizeof line,
                      "%-9s %-5s %7u %6u %23s %8.0f %7.2f %10.0f %6.5g/%-2u %5.5g/%u\n",
                      votes_of(row), way_of(row), row.participants(), row.depth,
                      with_spread(row.p50_us).c_str(), row.p99_us, row.ratio_to_round.median,
                      row.commits_per_s.median, row.messages, row.messages_budget(), row.forces,
                      row.forces_budget());
        out << line;
    }
    out << "\nan empty call, both ends: " << with_spread(report.untagged_cpu_us)
        << " us of CPU; tagged: " << with_spread(report.tag_cpu_us)
        << " us more;\nuntagged, with as much metadata: " << with_spread(report.metadata_cpu_us)
        << " us more\n"
        << "a client is killed: its files at two servers are gone after "
        << with_spread(report.reclaimed_ms) << " ms\n\n"
        << "the coordinator is killed at              restart ms         then blocked ms\n";
    for (const BlockedRow& row : report.blocked) {
        std::snprintf(line, sizeof line, "%-28s %23s %23s\n", row.step.c_str(),
                      with_spread(row.restart_ms).c_str(), with_spread(row.blocked_ms).c_str());
        out << line;
    }
}

nlohmann::json to_json(const NodesBenchReport& report) {
    nlohmann::json results, blocked;
    for (const NodesRow& row : report.rows)
        results.push_back({{"votes", votes_of(row)},
                           {"participants", row.participants()},
                           {"depth", row.depth},
                           {"way", way_of(row)},
                           {"p50_us", to_json(row.p50_us)},
                           {"p99_us", row.p99_us},
                           {"ratio_to_bare_round", to_json(row.ratio_to_round)},
                           {"commits_per_s", to_json(row.commits_per_s)},
                           {"messages_per_commit", row.messages},
                           {"messages_budget", row.messages_budget()},
                           {"forces_per_commit", row.forces},
                           {"forces_budget", row.forces_budget()}});
    for (const BlockedRow& row : report.blocked)
        blocked.push_back({{"step", row.step},
                           {"restart_ms", to_json(row.restart_ms)},
                           {"blocked_ms", to_json(row.blocked_ms)}});
    return {{"schema", 1},
            {"environment", to_json(report.environment)},
            {"rounds", report.rounds},
            {"results", results},
            {"untagged_call_cpu_us", to_json(report.untagged_cpu_us)},
            {"tag_cpu_us", to_json(report.tag_cpu_us)},
            {"metadata_cpu_us", to_json(report.metadata_cpu_us)},
            {"coordinator_killed", blocked},
            {"client_reclaimed_ms", to_json(report.reclaimed_ms)}};
}

}  // namespace cinnabar::bench

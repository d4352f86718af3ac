// What transactions cost between processes, and how long failures hold others up. This is the
// benchmark behind `cinnabar bench commit --processes`.
//
// Eight servers, each a process with a pool and a recoverable service, speak plain text over
// loopback TCP. This process owns and coordinates the transactions, one at a time. Each row is
// timed in slices, in turns with what it is compared to; messages and forces are counted at all
// nodes.
#pragma once

#include <iosfwd>
#include <string>
#include <string_view>
#include <vector>

#include "force/force_bench.hpp"

namespace cinnabar::bench {

struct NodesBenchOptions {
    std::string directory;  // empty: where the most room is, memory first
    bool quick = false;
    uint32_t rounds = 0;  // 0: 9, or 3 if quick

    uint32_t round_count() const { return rounds != 0 ? rounds : quick ? 3 : 9; }
};

// Chooses a directory with room for so many pools. Errors: as choose_place.
Result<MediumPlace> place_for_pools(const NodesBenchOptions& options, unsigned pools);

struct NodesRow {
    uint32_t width = 1;  // servers that the owner calls, one after the other
    uint32_t depth = 1;  // of each of these calls
    bool votes_on_reply = false;
    bool is_relayed = false;  // the owner has a connection with the first server alone
    // From the last reply until the owner knows. Quartiles are of the rounds.
    Quartiles p50_us = {};
    double p99_us = 0;
    Quartiles ratio_to_round = {};    // of empty calls to as many servers at once
    Quartiles commits_per_s = {};     // with their calls
    double messages = 0, forces = 0;  // per commit

    uint32_t participants() const { return width * depth; }
    uint32_t messages_budget() const { return (votes_on_reply ? 2 : 4) * participants(); }
    uint32_t forces_budget() const { return participants() + 1; }
};

// The coordinator is killed at a step, and started again at once.
struct BlockedRow {
    std::string step;
    Quartiles restart_ms;  // from its death until its node is open
    Quartiles blocked_ms;  // from there until both servers are through with the transaction
};

struct NodesBenchReport {
    Environment environment;
    std::string medium;  // in words
    uint32_t rounds = 0;
    std::vector<NodesRow> rows;
    // Processor time of both ends of an empty call, which are in one process; what a tag adds; and
    // what gRPC takes to carry as much metadata, which nobody looks at.
    Quartiles untagged_cpu_us, tag_cpu_us, metadata_cpu_us;
    std::vector<BlockedRow> blocked;
    Quartiles reclaimed_ms;  // from a client's kill until its files at two servers are gone
};

// The program calls actor_main with the words behind kActorVerb when it finds itself started so.
// Files and processes are gone at return. Errors: as choose_place; io; failed (a signal came, a
// process has failed).
Result<NodesBenchReport> run_nodes_bench(const NodesBenchOptions& options, Progress& progress);
inline constexpr std::string_view kActorVerb = "bench-actor";
int actor_main(std::vector<std::string> words);

// "median (q1 to q3)"
std::string with_spread(const Quartiles& q, int digits = 1);
void print_heading(const Environment& environment, const std::string& medium, uint32_t rounds,
                   std::ostream& out, const char* route = "plain text over loopback");
void print_table(const NodesBenchReport& report, std::ostream& out);
nlohmann::json to_json(const NodesBenchReport& report);

}  // namespace cinnabar::bench

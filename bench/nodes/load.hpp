// Transactions between processes under load: `cinnabar bench commit --processes --clients`.
//
// The clients are threads of this process, whose node coordinates. Each client calls the servers
// one after the other, commits, and begins again. Each round runs every workload once, and ratios
// are taken within a round. The run also measures the inputs of `cinnabar simulate scale`.
#pragma once

#include <cstdint>
#include <iosfwd>
#include <string>
#include <vector>

#include "nodes/nodes_bench.hpp"

namespace cinnabar::bench {

inline constexpr uint32_t kClientsMax = 256;

struct LoadOptions {
    std::vector<uint32_t> clients;  // One client is always measured too.
};

struct LoadRow {
    uint32_t clients = 1;
    uint32_t servers = 1;
    bool votes_on_reply = false;
    bool uses_etcd = false;
    Quartiles commit_p50_us = {};  // from the last reply until the client has the outcome
    Quartiles commits_per_s = {};
    Quartiles ratio_to_plain_calls = {};  // of the rate, to as many empty calls without a tag
    Quartiles cpu_us = {};                // of all nodes, for each commit
    double messages = 0, forces = 0;      // for each commit
};

// Processor times at both ends together. They fall under load, because fewer threads are woken.
// The transactions that measure them have one server, write nothing, and are in no row.
struct ProcessorTimes {
    uint32_t clients = 1;
    Quartiles plain_call_us = {};
    Quartiles call_us = {};     // A transaction of one call, whose reply carries the vote.
    Quartiles message_us = {};  // Half of what a requested vote adds to that.
};

struct LoadReport {
    Environment environment;
    std::string medium;  // in words
    uint32_t rounds = 0;
    std::vector<LoadRow> rows;
    std::vector<ProcessorTimes> processor_times;
    Quartiles force_us;       // The commit of a local transaction with one record.
    Quartiles round_trip_us;  // From `prepare` to a `read_only` vote, with one client.
};

// As run_nodes_bench.
Result<LoadReport> run_load_bench(const NodesBenchOptions& options, const LoadOptions& load,
                                  Progress& progress);

void print_table(const LoadReport& report, std::ostream& out);
nlohmann::json to_json(const LoadReport& report);

}  // namespace cinnabar::bench

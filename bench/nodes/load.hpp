// Transactions between processes under load: `cinnabar bench commit --processes` with `--clients`
// or `--etcd`.
//
// The clients are threads of this process, whose node coordinates. Each client calls the servers
// one after the other, commits, and begins again. Each round runs every workload once, and ratios
// are taken within a round. The run also measures the inputs of `cinnabar simulate scale`.
#pragma once

#include <cstdint>
#include <iosfwd>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "nodes/nodes_bench.hpp"

namespace cinnabar::bench {

inline constexpr uint32_t kClientsMax = 256;

struct LoadOptions {
    std::vector<uint32_t> clients;  // One client is always measured too.
    std::string etcd;  // If it is not empty, each row is also measured with this endpoint.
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
    // With etcd: what p50 is above that of the same row with the log, and the rate. Their unit is
    // one bare compare-and-set at a time.
    Quartiles added_in_cas = {};
    Quartiles ratio_to_cas_rate = {};
};

struct EtcdTimes {
    Quartiles cas_us;        // One request that creates one key if it does not exist.
    Quartiles idle_cas_us;   // The same after a pause, as a lone client finds etcd.
    Quartiles operation_us;  // What each further key adds to that request.
    // From the signal to a coordinator until its two prepared servers have finished.
    Quartiles blocked_after_kill_ms, blocked_after_stop_ms;
    // By the number of clients: the commits in the time of one CAS, if the one server of each
    // transaction has voted before the measurement. Outcomes and deletions are part of it.
    std::map<uint32_t, Quartiles> decisions_in_cas;
};

// Processor times at both ends together. They fall under load, because fewer threads are woken.
// They rise with the servers, which share the caches. The transactions that measure them write
// nothing at the servers, and are in no row.
struct ProcessorTimes {
    uint32_t clients = 1;
    uint32_t servers = 1;
    Quartiles plain_call_us = {};
    Quartiles call_us = {};     // A call in a transaction, whose reply carries the vote.
    Quartiles message_us = {};  // Half of what a requested vote adds to that.
    Quartiles force_us = {};    // What a record at the coordinator adds to the transaction.
};

struct LoadReport {
    Environment environment;
    std::string medium;  // in words
    uint32_t rounds = 0;
    std::vector<LoadRow> rows;
    std::vector<ProcessorTimes> processor_times;
    Quartiles force_us;       // A commit that only forces the coordinator's log, after a call.
    Quartiles round_trip_us;  // From `prepare` to a `read_only` vote, with one client.
    std::optional<EtcdTimes> etcd;
};

// As run_nodes_bench. Its keys in etcd are gone at return too. Errors: also those of GrpcNode::open
// with etcd.
Result<LoadReport> run_load_bench(const NodesBenchOptions& options, const LoadOptions& load,
                                  Progress& progress);

void print_table(const LoadReport& report, std::ostream& out);
nlohmann::json to_json(const LoadReport& report);

}  // namespace cinnabar::bench

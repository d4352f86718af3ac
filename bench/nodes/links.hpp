// Other links beside gRPC: `cinnabar bench commit --processes --link tcp,ucx`.
//
// Each link has servers in processes of their own, and a coordinator in this one, with and without
// TLS. A transaction calls its servers one after the other, and commits. Each server writes 64
// bytes and votes on its reply. The links take turns in each round.
//
// Further rows compare a transfer (transfer/rows.hpp) with its floor, and with gRPC.
#pragma once

#include <iosfwd>
#include <string>
#include <vector>

#include "nodes/nodes_bench.hpp"
#include "transfer/rows.hpp"

namespace cinnabar::bench {

struct LinksRow {
    bool has_transaction = true;  // Otherwise an operation is one empty call.
    bool has_tls = false;
    uint32_t clients = 1;
    uint32_t servers = 1;
    std::string link = {};
    // The time of the run for each operation, so that of concurrent ones overlaps.
    Quartiles us = {}, grpc_us = {};
    Quartiles ratio_to_grpc = {};     // It compares rates.
    double messages = 0, forces = 0;  // For each operation, at all nodes.
};

struct LinksReport {
    Environment environment;
    std::string medium;  // It is a sentence.
    uint32_t rounds = 0;
    std::vector<LinksRow> rows;
    std::vector<transfer_bench::Row> transfers = {};
    std::string disk = {};  // The folder for the transfers on a disk. It is empty if there is none.
};

// The links are "tcp" and "ucx". Otherwise it is as run_nodes_bench.
Result<LinksReport> run_links_bench(const NodesBenchOptions& options,
                                    const std::vector<std::string>& links, Progress& progress);

void print_table(const LinksReport& report, std::ostream& out);
nlohmann::json to_json(const LinksReport& report);

}  // namespace cinnabar::bench

// The simulation behind `cinnabar simulate scale`: many commit::Machines in virtual time, without
// failures. The protocol is the real one. Cores, logs, the network and etcd are modelled by the
// times in ScaleOptions. doc/SCALE.md describes the model.
#pragma once

#include <cstdint>

namespace cinnabar::cluster {

// A client begins a transaction at its node, which coordinates it. It calls `participants` other
// nodes, drawn at random, one after the other. Each of them logs a record and votes `recoverable`.
// The client then commits, and begins the next transaction at once.
struct ScaleOptions {
    uint32_t nodes = 10;
    uint32_t coordinators = 0;  // The nodes that have clients; 0 means all.
    uint32_t clients = 1;       // at each coordinator
    uint32_t participants = 2;
    bool votes_on_reply = false;
    bool has_register = false;

    uint32_t cores = 4;
    bool is_one_machine = false;  // All nodes and the register share one set of cores.
    double force_us = 100;
    double force_cpu_us = 0;     // The part of a force that occupies a core.
    double round_trip_us = 100;  // of the network alone, without processor time
    double call_us = 100;        // The processor time of a call and its reply, at both ends.
    double message_us = 50;      // The processor time of a protocol message, at both ends.
    double cas_us = 1000;        // One request to an idle register, as its sender sees it.
    double operation_us = 30;    // What each further operation adds to a request.

    uint32_t transactions = 2000;  // The least number that is measured.
    uint64_t seed = 1;

    uint64_t all_clients() const {
        return uint64_t{coordinators == 0 ? nodes : coordinators} * clients;
    }
};

struct ScaleResult {
    uint64_t transactions = 0;  // that were timed, after the warm-up
    double commits_per_s = 0;
    double transaction_p50_us = 0;  // from begin until the client knows the outcome
    double commit_p50_us = 0;       // from the last reply until then
    double commit_p99_us = 0;
    // These are for each commit. Calls and replies are not counted as messages.
    double cpu_us = 0;  // for calls, messages and forces, at all nodes
    double messages = 0;
    double forces = 0;  // that the protocol requested
    double syncs = 0;   // that the logs performed, with group commit and for acknowledgements
};

// The same options give the same result. The caller ensures that 0 < participants < nodes,
// coordinators <= nodes, and that clients, cores and call_us are positive.
ScaleResult simulate_scale(const ScaleOptions& options);

}  // namespace cinnabar::cluster

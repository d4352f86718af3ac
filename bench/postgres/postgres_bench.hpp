// What cinnabar::postgres adds to PostgreSQL's own two-phase commit.
//
// Each transaction updates one row at every server, prepares it and commits it. Clients are threads
// with rows of their own. Three drivers take turns in each round. Unlike cinnabar, the two direct
// ones log no decision, so they could not recover from a crash.
#pragma once

#include <iosfwd>
#include <string>
#include <vector>

#include "force/force_bench.hpp"

namespace cinnabar::bench {

struct PostgresBenchOptions {
    std::vector<std::string> connections;  // One or two libpq connection strings.
    std::string directory =
        {};  // For the node's pool. Empty: where the most room is, memory first.
    uint32_t clients = 1;
    bool quick = false;
    uint32_t rounds = 0;  // 0: 15, or 3 if quick.
};

enum class PostgresDriver : uint8_t {
    direct,      // libpq's blocking calls, one statement at a time.
    overlapped,  // libpq with BEGIN pipelined, and each phase sent to all servers at once.
    cinnabar,
};

// The quartiles are those of the rounds. A ratio compares rates within a round.
struct PostgresRow {
    PostgresDriver driver = PostgresDriver::direct;
    Quartiles commits_per_s = {};
    Quartiles p50_us = {};  // Of a whole transaction.
    Quartiles ratio_to_direct = {};
    Quartiles ratio_to_overlapped = {};
};

struct PostgresBenchReport {
    Environment environment;
    std::string medium;  // Of the node's log, in words.
    uint32_t servers = 0;
    uint32_t clients = 0;
    uint32_t rounds = 0;
    std::vector<PostgresRow> rows;  // One for each driver, in their order.
};

// Creates a table cinnabar_bench_RANDOM in each database, and touches no other. The tables, their
// prepared transactions and the pool are gone at return, also after an error, SIGINT, SIGTERM or
// SIGHUP. If a server cannot be reached for that, the error names the table.
// Errors: invalid_argument (the options; a server allows too few prepared transactions),
// unavailable (a server), failed (a statement; a signal came), as choose_place.
Result<PostgresBenchReport> run_postgres_bench(const PostgresBenchOptions& options,
                                               Progress& progress);

void print_table(const PostgresBenchReport& report, std::ostream& out);
nlohmann::json to_json(const PostgresBenchReport& report);

}  // namespace cinnabar::bench

// What cinnabar::postgres adds to PostgreSQL's own two-phase commit.
//
// Each transaction updates one row at every server, prepares it and commits it. Clients are threads
// with rows of their own. Three drivers take turns in each round. Unlike cinnabar, the two direct
// ones log no decision, so they could not recover from a crash.
#pragma once

#include "harness/run.hpp"

namespace cinnabar::bench {

// There are 15 rounds by default.
struct PostgresBenchOptions : Options {
    std::vector<std::string> connections = {};  // One or two libpq connection strings.
    uint32_t clients = 1;
};

// Creates a table cinnabar_bench_RANDOM in each database, and touches no other. The tables and
// their prepared transactions are gone at return, also after an error or a signal. If a server
// cannot be reached for that, the error names the table.
Report measure_postgres(Run& run, const PostgresBenchOptions& options);

}  // namespace cinnabar::bench

// The report of the PostgreSQL benchmark: table and JSON.
#include <cstdio>
#include <nlohmann/json.hpp>
#include <ostream>

#include "postgres/postgres_bench.hpp"

namespace cinnabar::bench {

namespace {

const char* driver_name(PostgresDriver driver) {
    return driver == PostgresDriver::direct       ? "direct"
           : driver == PostgresDriver::overlapped ? "overlapped"
                                                  : "cinnabar";
}

std::string median_and_quartiles(const Quartiles& q, int digits) {
    char text[80];
    std::snprintf(text, sizeof text, "%.*f (%.*f to %.*f)", digits, q.median, digits, q.q1, digits,
                  q.q3);
    return text;
}

}  // namespace

void print_table(const PostgresBenchReport& report, std::ostream& out) {
    out << "two-phase commit in PostgreSQL; servers: " << report.servers
        << "; clients: " << report.clients << "; medians (quartiles) of " << report.rounds
        << " rounds\n"
        << "direct: libpq, one statement at a time; overlapped: libpq, all servers at once;\n"
        << "cinnabar: the same with recovery; its log: " << report.medium << "\n\n"
        << "driver                  commits/s  p50 us        rate / direct    rate / overlapped\n";
    for (const PostgresRow& row : report.rows) {
        char line[200];
        std::snprintf(line, sizeof line, "%-10s %22s %7.0f %20s %20s\n", driver_name(row.driver),
                      median_and_quartiles(row.commits_per_s, 0).c_str(), row.p50_us.median,
                      median_and_quartiles(row.ratio_to_direct, 2).c_str(),
                      median_and_quartiles(row.ratio_to_overlapped, 2).c_str());
        out << line;
    }
}

nlohmann::json to_json(const PostgresBenchReport& report) {
    nlohmann::json results;
    for (const PostgresRow& row : report.rows)
        results.push_back({{"driver", driver_name(row.driver)},
                           {"commits_per_s", to_json(row.commits_per_s)},
                           {"p50_us", to_json(row.p50_us)},
                           {"ratio_to_direct", to_json(row.ratio_to_direct)},
                           {"ratio_to_overlapped", to_json(row.ratio_to_overlapped)}});
    return {{"schema", 1},
            {"environment", to_json(report.environment)},
            {"servers", report.servers},
            {"clients", report.clients},
            {"rounds", report.rounds},
            {"results", results}};
}

}  // namespace cinnabar::bench

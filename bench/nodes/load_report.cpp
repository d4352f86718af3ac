// The report of the benchmark under load: table and JSON.
#include <cstdio>
#include <nlohmann/json.hpp>
#include <ostream>

#include "nodes/load.hpp"

namespace cinnabar::bench {

namespace {

// These are the words of `cinnabar simulate scale`.
const char* votes_word(const LoadRow& row) {
    return row.votes_on_reply ? "reply" : "requested";
}
const char* decisions_word(const LoadRow& row) {
    return row.uses_etcd ? "etcd" : "log";
}

void print_rows(const LoadReport& report, std::ostream& out) {
    out << "p50: from the last reply until the client has the outcome; of plain calls: the rate "
           "over\nthat of as many empty calls without transactions; CPU, messages and forces: at "
           "all\nnodes, for each commit, without etcd's own\n\n"
        << "clients servers votes     decisions   p50 us commits/s      of plain calls  CPU us "
           "messages "
           "forces\n";
    char line[200];
    for (const LoadRow& row : report.rows) {
        std::snprintf(line, sizeof line, "%7u %7u %-9s %-9s %8.0f %9.0f %19s %7.0f %8.5g %6.5g\n",
                      row.clients, row.servers, votes_word(row), decisions_word(row),
                      row.commit_p50_us.median, row.commits_per_s.median,
                      with_spread(row.ratio_to_plain_calls, 2).c_str(), row.cpu_us.median,
                      row.messages, row.forces);
        out << line;
    }
}

void print_primitives(const LoadReport& report, std::ostream& out) {
    out << "\na commit with one force and no message: " << with_spread(report.force_us) << " us\n"
        << "a message and its answer: " << with_spread(report.round_trip_us) << " us\n\n"
        << "us of CPU at both ends\n"
        << "clients servers              plain call  call in a transaction                message"
           "              force\n";
    char line[200];
    for (const ProcessorTimes& times : report.processor_times) {
        std::snprintf(
            line, sizeof line, "%7u %7u %23s %22s %22s %18s\n", times.clients, times.servers,
            with_spread(times.plain_call_us, 0).c_str(), with_spread(times.call_us, 0).c_str(),
            with_spread(times.message_us, 0).c_str(), with_spread(times.force_us, 0).c_str());
        out << line;
    }
}

void print_etcd(const LoadReport& report, const EtcdTimes& etcd, std::ostream& out) {
    out << "\none bare compare-and-set (CAS) in etcd: " << with_spread(etcd.cas_us, 0)
        << " us;\nafter a pause: " << with_spread(etcd.idle_cas_us, 0)
        << " us;\neach further key in its request: " << with_spread(etcd.operation_us) << " us\n"
        << "two prepared servers are blocked after SIGKILL of the coordinator: "
        << with_spread(etcd.blocked_after_kill_ms)
        << " ms;\nafter SIGSTOP: " << with_spread(etcd.blocked_after_stop_ms, 0) << " ms\n\n"
        << "clients servers votes      p50 above the log, in CAS  commits in the time of a CAS\n";
    char line[200];
    for (const LoadRow& row : report.rows) {
        if (!row.uses_etcd) continue;
        std::snprintf(line, sizeof line, "%7u %7u %-9s %26s %29s\n", row.clients, row.servers,
                      votes_word(row), with_spread(row.added_in_cas, 2).c_str(),
                      with_spread(row.ratio_to_cas_rate, 2).c_str());
        out << line;
    }
    out << "\nclients  commits in the time of a CAS, if one server has voted beforehand\n";
    for (const auto& [clients, decisions] : etcd.decisions_in_cas) {
        std::snprintf(line, sizeof line, "%7u %29s\n", clients, with_spread(decisions, 2).c_str());
        out << line;
    }
}

nlohmann::json json_of(const LoadRow& row) {
    nlohmann::json json = {{"clients", row.clients},
                           {"participants", row.servers},
                           {"votes", votes_word(row)},
                           {"decisions", decisions_word(row)},
                           {"commit_p50_us", to_json(row.commit_p50_us)},
                           {"commits_per_s", to_json(row.commits_per_s)},
                           {"ratio_to_plain_calls", to_json(row.ratio_to_plain_calls)},
                           {"cpu_us_per_commit", to_json(row.cpu_us)},
                           {"messages_per_commit", row.messages},
                           {"forces_per_commit", row.forces}};
    if (row.uses_etcd) {
        json["added_latency_in_cas"] = to_json(row.added_in_cas);
        json["ratio_to_cas_rate"] = to_json(row.ratio_to_cas_rate);
    }
    return json;
}

nlohmann::json json_of(const EtcdTimes& etcd) {
    nlohmann::json decisions;
    for (const auto& [clients, ratio] : etcd.decisions_in_cas)
        decisions.push_back({{"clients", clients}, {"ratio_to_cas_rate", to_json(ratio)}});
    return {{"cas_us", to_json(etcd.cas_us)},
            {"idle_cas_us", to_json(etcd.idle_cas_us)},
            {"decisions", decisions},
            {"operation_us", to_json(etcd.operation_us)},
            {"blocked_after_kill_ms", to_json(etcd.blocked_after_kill_ms)},
            {"blocked_after_stop_ms", to_json(etcd.blocked_after_stop_ms)}};
}

}  // namespace

void print_table(const LoadReport& report, std::ostream& out) {
    print_heading(report.environment, report.medium, report.rounds, out);
    print_rows(report, out);
    print_primitives(report, out);
    if (report.etcd) print_etcd(report, *report.etcd, out);
}

nlohmann::json to_json(const LoadReport& report) {
    nlohmann::json results, processor_times;
    for (const LoadRow& row : report.rows) results.push_back(json_of(row));
    for (const ProcessorTimes& times : report.processor_times)
        processor_times.push_back({{"clients", times.clients},
                                   {"participants", times.servers},
                                   {"plain_call_cpu_us", to_json(times.plain_call_us)},
                                   {"call_cpu_us", to_json(times.call_us)},
                                   {"message_cpu_us", to_json(times.message_us)},
                                   {"force_cpu_us", to_json(times.force_us)}});
    return {{"schema", 1},
            {"environment", to_json(report.environment)},
            {"medium", report.medium},
            {"rounds", report.rounds},
            {"results", results},
            {"processor_times", processor_times},
            {"force_us", to_json(report.force_us)},
            {"message_round_trip_us", to_json(report.round_trip_us)},
            {"etcd", report.etcd ? json_of(*report.etcd) : nlohmann::json()}};
}

}  // namespace cinnabar::bench

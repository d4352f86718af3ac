// cinnabar simulate scale: the latency and throughput of the commit protocol in virtual time, for
// every combination of the given values.
#include <charconv>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <vector>

#include "harness/progress.hpp"
#include "harness/table.hpp"
#include "jobs.hpp"
#include "option_checks.hpp"
#include "output.hpp"
#include "pool_options.hpp"
#include "results.hpp"
#include "simulate_verbs.hpp"
#include "verify/commit/scale.hpp"

namespace cinnabar::tool {

namespace {

using cluster::ScaleOptions;
using cluster::ScaleResult;
using Words = std::vector<std::string>;

constexpr uint64_t kRowsMax = 10'000;
constexpr uint64_t kCallsInFlightMax = 200'000;  // This bounds the memory and time of one row.

// Reads a number of microseconds, from `least` to one second.
std::optional<double> parse_us(const std::string& text, double least = 0) {
    double us = 0;
    const char* end = text.data() + text.size();
    const auto [rest, problem] = std::from_chars(text.data(), end, us);
    if (problem == std::errc() && rest == end && us >= least && us <= 1e6) return us;
    return {};
}

std::optional<double> parse_force_us(const std::string& text) {
    static const std::map<std::string, double> media = {
        {"disk", 5000}, {"flash", 100}, {"pmem", 0.3}};
    const auto medium = media.find(text);
    return medium == media.end() ? parse_us(text) : medium->second;
}

auto microseconds_from(int least) {
    return [least](const std::string& text) {
        if (parse_us(text, least)) return std::string();
        return "'" + text + "' is not a number of microseconds from " + std::to_string(least) +
               " to 1000000";
    };
}

std::string check_force(const std::string& text) {
    if (parse_force_us(text)) return {};
    return none_of(text, {"disk", "flash", "pmem"}) +
           " nor a number of microseconds from 0 to 1000000";
}

auto either(const std::string& first, const std::string& second) {
    return [first, second](const std::string& text) {
        return text == first || text == second ? std::string() : none_of(text, {first, second});
    };
}

struct ScaleVerb {
    ScaleOptions common;
    std::vector<uint32_t> nodes = {10, 100, 1000};
    std::vector<uint32_t> clients = {common.clients};
    std::vector<uint32_t> participants = {common.participants};
    std::vector<double> round_trips_us = {common.round_trip_us};
    std::vector<double> messages_us = {common.message_us};
    Words forces = {"disk", "flash", "pmem"};
    Words votes = {"requested", "reply"};
    Words decisions = {"log", "etcd"};
    uint32_t jobs = 0;
    std::string json_file;
};

// Replaces each row by one for each value. It stops once there are too many rows.
template <class Value, class Set>
void vary(std::vector<ScaleOptions>& rows, const std::vector<Value>& values, const Set& set) {
    std::vector<ScaleOptions> varied;
    for (const ScaleOptions& row : rows)
        for (const Value& value : values)
            if (varied.size() <= kRowsMax) set(varied.emplace_back(row), value);
    rows = std::move(varied);
}

Result<void> check_row(const ScaleOptions& row) {
    const std::string nodes = "--nodes " + std::to_string(row.nodes);
    if (row.participants >= row.nodes)
        return fail(Errc::invalid_argument, "--participants " + std::to_string(row.participants) +
                                                " must be below " + nodes +
                                                ", because another node coordinates");
    if (row.force_cpu_us > row.force_us)
        return fail(
            Errc::invalid_argument,
            "--force-cpu-us is a part of --force-us, and must not be above any of its values");
    if (row.coordinators > row.nodes)
        return fail(Errc::invalid_argument, "--coordinators " + std::to_string(row.coordinators) +
                                                " must not be above " + nodes);
    if (row.all_clients() * row.participants > kCallsInFlightMax)
        return fail(Errc::invalid_argument,
                    std::to_string(row.all_clients()) + " clients in all times " +
                        count_text(row.participants, "participant") + " is above " +
                        std::to_string(kCallsInFlightMax) +
                        "; lower --clients, --coordinators or --participants");
    return {};
}

Result<std::vector<ScaleOptions>> rows_of(const ScaleVerb& verb) {
    using Row = ScaleOptions;
    using Word = std::string;
    std::vector<Row> rows = {verb.common};
    vary(rows, verb.nodes, [](Row& row, uint32_t count) { row.nodes = count; });
    vary(rows, verb.clients, [](Row& row, uint32_t count) { row.clients = count; });
    vary(rows, verb.participants, [](Row& row, uint32_t count) { row.participants = count; });
    vary(rows, verb.round_trips_us, [](Row& row, double us) { row.round_trip_us = us; });
    vary(rows, verb.messages_us, [](Row& row, double us) { row.message_us = us; });
    vary(rows, verb.forces, [](Row& row, const Word& w) { row.force_us = *parse_force_us(w); });
    vary(rows, verb.decisions, [](Row& row, const Word& w) { row.has_register = w == "etcd"; });
    vary(rows, verb.votes, [](Row& row, const Word& w) { row.votes_on_reply = w == "reply"; });
    if (rows.size() > kRowsMax)
        return fail(Errc::invalid_argument, "the lists give more than " + std::to_string(kRowsMax) +
                                                " combinations; give fewer values");
    for (const Row& row : rows)
        if (auto ok = check_row(row); !ok) return fail(ok.error());
    return rows;
}

const char* votes_word(const ScaleOptions& row) {
    return row.votes_on_reply ? "reply" : "requested";
}
const char* decisions_word(const ScaleOptions& row) {
    return row.has_register ? "etcd" : "log";
}

std::string scale_heading(const ScaleOptions& common) {
    return bench::wrapped(
        bench::formatted(
            "Modelled times, in us: a call takes %g of CPU; an etcd request takes %g, and %g for "
            "each further operation. Cores %s: %u. Seed: %llu.\n"
            "p50, p99: from the last reply until the client has the outcome. txn: the median from "
            "begin. Messages, forces and syncs are for each commit.\n\n",
            common.call_us, common.cas_us, common.operation_us,
            common.is_one_machine ? "for all nodes" : "at each node", common.cores,
            static_cast<unsigned long long>(common.seed)),
        bench::kScreenColumns, 0);
}

std::vector<std::string> scale_cells(const ScaleOptions& row, const ScaleResult& result) {
    using bench::formatted;
    return {std::to_string(row.nodes),
            std::to_string(row.clients),
            std::to_string(row.participants),
            formatted("%g", row.round_trip_us),
            formatted("%g", row.message_us),
            formatted("%g", row.force_us),
            decisions_word(row),
            votes_word(row),
            formatted("%.1f", result.commit_p50_us),
            formatted("%.1f", result.commit_p99_us),
            formatted("%.1f", result.transaction_p50_us),
            formatted("%.0f", result.commits_per_s),
            formatted("%g", result.messages),
            formatted("%g", result.forces),
            formatted("%.2f", result.syncs)};
}

Json scale_document(const ScaleOptions& common) {
    Json json = document();
    json["modelled"] = true;
    json["seed"] = common.seed;
    json["cores"] = common.cores;
    json["one_machine"] = common.is_one_machine;
    json["call_cpu_us"] = common.call_us;
    json["force_cpu_us"] = common.force_cpu_us;
    json["cas_us"] = common.cas_us;
    json["etcd_operation_us"] = common.operation_us;
    return json;
}

Json scale_json(const ScaleOptions& row, const ScaleResult& result) {
    return {{"nodes", row.nodes},
            {"coordinators", row.all_clients() / row.clients},
            {"clients", row.clients},
            {"participants", row.participants},
            {"round_trip_us", row.round_trip_us},
            {"message_cpu_us", row.message_us},
            {"force_us", row.force_us},
            {"decisions", decisions_word(row)},
            {"votes", votes_word(row)},
            {"transactions", result.transactions},
            {"commit_p50_us", result.commit_p50_us},
            {"commit_p99_us", result.commit_p99_us},
            {"transaction_p50_us", result.transaction_p50_us},
            {"commits_per_s", result.commits_per_s},
            {"cpu_us_per_commit", result.cpu_us},
            {"messages_per_commit", result.messages},
            {"forces_per_commit", result.forces},
            {"syncs_per_commit", result.syncs}};
}

std::vector<ScaleResult> simulate_rows(const std::vector<ScaleOptions>& rows, uint32_t jobs) {
    std::vector<ScaleResult> results(rows.size());
    bench::TerminalProgress progress;
    std::mutex mutex;
    size_t done = 0;
    for_each_item(jobs, rows.size(), [&](size_t i) {
        results[i] = cluster::simulate_scale(rows[i]);
        const std::lock_guard lock(mutex);
        ++done;
        progress.at(static_cast<double>(done) / static_cast<double>(rows.size()),
                    count_text(done, "row"));
    });
    return results;
}

ExitCode run_scale(const ScaleVerb& verb) {
    const bool json = verb.json_file == "-";
    const auto rows = rows_of(verb);
    if (!rows) return end_with(rows.error(), json);
    if (auto ok = check_results(verb.json_file); !ok) return end_with(ok.error(), false);
    std::vector<std::vector<std::string>> table = {
        {"nodes", "clients", "partic.", "rtt", "message", "force", "decisions", "votes", "p50",
         "p99", "txn", "commits/s", "messages", "forces", "syncs"}};
    Json report = scale_document(verb.common);
    const std::vector<ScaleResult> results = simulate_rows(*rows, verb.jobs);
    for (size_t i = 0; i < results.size(); ++i) {
        table.push_back(scale_cells((*rows)[i], results[i]));
        report["results"].push_back(scale_json((*rows)[i], results[i]));
    }
    if (!json) put(scale_heading(verb.common) + bench::aligned(table, output_columns()));
    return end_with(write_results(report.dump(1) + "\n", verb.json_file), json);
}

template <class Value, class Check>
void add_list(CLI::App& app, const std::string& name, std::vector<Value>& values,
              const std::string& type, const Check& check, const std::string& help) {
    app.add_option(name, values, help)->delimiter(',')->check(check)->type_name(type + ",...");
}

void add_workload_options(CLI::App& app, ScaleVerb& verb) {
    add_list(app, "--nodes", verb.nodes, "N", number_between(2, 1000), "Nodes [10,100,1000]");
    app.add_option("--coordinators", verb.common.coordinators, "Nodes that have clients [all]")
        ->check(number_between(1, 1000))
        ->type_name("N");
    add_list(app, "--clients", verb.clients, "N", number_between(1, 1000),
             "Clients at each coordinator; each runs one transaction after another [1]");
    add_list(app, "--participants", verb.participants, "N", number_between(1, 64),
             "Other nodes that a transaction updates, one call after another [2]");
    add_list(app, "--votes", verb.votes, "WORD", either("requested", "reply"),
             "Whether votes are requested or piggybacked on replies [requested,reply]");
    add_list(app, "--decisions", verb.decisions, "WORD", either("log", "etcd"),
             "Where the coordinator stores its decisions [log,etcd]");
    app.add_option("--transactions", verb.common.transactions,
                   "Transactions to measure for each row; at least 8 for each client [2000]")
        ->check(number_between(1, 1'000'000))
        ->type_name("N");
    app.add_option("--seed", verb.common.seed, "Seed for the choice of participants [1]")
        ->check(number_from(0))
        ->type_name("S");
}

void add_timing_options(CLI::App& app, ScaleVerb& verb) {
    const auto add_time = [&](const char* name, double& us, int least, const char* help) {
        app.add_option(name, us, help)->check(microseconds_from(least))->type_name("US");
    };
    add_list(app, "--force-us", verb.forces, "US", check_force,
             "Force latency: a number, disk (5000), flash (100) or pmem (0.3) [disk,flash,pmem]");
    add_list(app, "--round-trip-us", verb.round_trips_us, "US", microseconds_from(0),
             "Round-trip time of the network, without processor time [100]");
    add_list(app, "--message-us", verb.messages_us, "US", microseconds_from(0),
             "Processor time of a protocol message, at both ends together [50]");
    add_time("--force-cpu-us", verb.common.force_cpu_us, 0,
             "Processor time of each request for a force, which is part of its latency [0]");
    add_time("--call-us", verb.common.call_us, 1,
             "Processor time of a call and its reply, at both ends together [100]");
    add_time("--cas-us", verb.common.cas_us, 0,
             "Latency of one compare-and-set in etcd, with its round trip [1000]");
    add_time("--etcd-operation-us", verb.common.operation_us, 0,
             "Time that each further operation adds to an etcd request [30]");
    app.add_option("--cores", verb.common.cores, "Cores at each node [4]")
        ->check(number_between(1, 1024))
        ->type_name("N");
    app.add_flag("--one-machine", verb.common.is_one_machine,
                 "All nodes and etcd share the cores, as in bench commit --processes");
}

}  // namespace

void add_simulate_scale(CLI::App& program, Chosen& chosen) {
    auto* app = program.add_subcommand(
        "scale",
        "Run the commit protocol in virtual time, and report latency, throughput, messages and "
        "forces for every combination of the given values: a few seconds");
    auto verb = std::make_shared<ScaleVerb>();
    add_workload_options(*app, *verb);
    add_timing_options(*app, *verb);
    add_jobs_option(*app, verb->jobs);
    add_results_option(*app, verb->json_file);
    run_when_chosen(*app, chosen, [verb] { return run_scale(*verb); });
}

}  // namespace cinnabar::tool

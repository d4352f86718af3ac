#include "nodes/links.hpp"

#include <algorithm>
#include <array>
#include <cstdio>
#include <nlohmann/json.hpp>
#include <ostream>

#include "force/environment.hpp"
#include "force/place.hpp"
#include "nodes/certificate.hpp"
#include "nodes/rig.hpp"
#include "nodes/waiting.hpp"

namespace cinnabar::bench {

namespace {

// The first rig is gRPC's. The first round warms up, and does not count.
void measure_links(const LinksRow& shape, std::deque<Rig>& rigs, const NodesBenchOptions& options,
                   std::vector<LinksRow>& rows) {
    constexpr uint32_t kDirectFactor = 6;  // It makes the slices about equally long.
    const Workload workload{shape.has_transaction ? &Stub::WriteAndVote : &Stub::Empty,
                            shape.servers};
    const uint32_t operations = std::max((options.quick ? 50 : 400) / shape.servers / shape.clients,
                                         options.quick ? 5U : 50U);
    std::vector<std::vector<double>> us(rigs.size());
    std::vector<Sample> last(rigs.size());
    for (uint32_t round = 0; round <= options.round_count(); ++round)
        for (size_t i = 0; i < rigs.size(); ++i) {
            last[i] =
                rigs[i].run(workload, shape.clients, (i == 0 ? 1 : kDirectFactor) * operations);
            if (round != 0) us[i].push_back(1e6 / last[i].per_s);
        }
    for (size_t i = 1; i < rigs.size(); ++i) {
        LinksRow& row = rows.emplace_back(shape);
        row.link = rigs[i].link().name;
        row.us = quartiles(us[i]);
        row.grpc_us = quartiles(us[0]);
        row.ratio_to_grpc = ratio_quartiles(us[0], us[i]);
        row.messages = last[i].messages;
        row.forces = last[i].forces;
    }
}

// A folder that the user has named gets the rows for a disk only if it is on one.
void measure_transfers(const NodesBenchOptions& options, const std::vector<std::string>& links,
                       const StopBySignal& stop, Progress& progress, LinksReport& report) {
    using transfer_bench::Shape;
    std::vector<std::string> disks = usual_disk_directories();
    if (!options.directory.empty())
        disks.assign(is_memory(file_system_of(options.directory)) ? 0 : 1, options.directory);
    const std::vector<std::string> any =
        options.directory.empty() ? usual_directories() : std::vector{options.directory};
    for (Shape shape : transfer_bench::kShapes) {
        if (std::ranges::count(links, name_of(shape.link)) == 0) continue;
        if (shape.is_on_disk && disks.empty()) continue;
        if (options.quick) shape.pool_bytes = kActorPoolBytes;
        progress.at(
            static_cast<double>(report.transfers.size()) / transfer_bench::kShapes.size() / 2,
            "transfers");
        // Where room is short, smaller pools only cause more checkpoints.
        auto place = choose_place(shape.is_on_disk ? disks : any, transfer_bench::kPoolsOfRow,
                                  {shape.pool_bytes, shape.pool_bytes, true, 0, ""});
        if (!place && place.error().code == Errc::disk_full) {
            shape.pool_bytes = kActorPoolBytes;
            place = choose_place(shape.is_on_disk ? disks : any, transfer_bench::kPoolsOfRow,
                                 {shape.pool_bytes, shape.pool_bytes, true, 0, ""});
        }
        const std::string folder = or_throw(place).directory;
        if (shape.is_on_disk) report.disk = folder;
        const auto scratch = or_throw(ScratchDirectory::make(folder));
        report.transfers.push_back(
            or_throw(transfer_bench::measure(shape, scratch.path(),
                                             {.rounds = options.round_count(),
                                              .is_quick = options.quick,
                                              .with_grpc = true,
                                              .go_on = [&] { return stop.go_on(); }})));
    }
}

void print_transfers(const LinksReport& report, std::ostream& out) {
    out << "\nA transfer writes 56 B to a LoggedState here and at one server, and commits. Its "
           "floor "
           "is a bare\ntwo-phase commit on the same log and link, without TLS. The disk is "
        << (report.disk.empty() ? "left out: name a folder on one with --directory" : report.disk)
        << ".\n\n"
        << "link TLS medium   clients in            us floor us  gRPC us      time against floor   "
           "    "
           "rate "
           "against gRPC\n";
    for (const transfer_bench::Row& row : report.transfers) {
        const transfer_bench::Shape& shape = row.shape;
        std::array<char, 200> line = {};
        std::snprintf(
            line.data(), line.size(), "%-4s %-3s %-8s %7u %-7s %8.1f %8.2f %8.1f %23s %23s\n",
            name_of(shape.link), shape.has_tls ? "yes" : "no", medium_of(shape), shape.clients,
            shape.has_event_loops ? "a loop" : "threads", row.us.median, row.floor_us.median,
            row.grpc_us.median, with_spread(row.ratio_to_floor).c_str(),
            with_spread(row.ratio_to_grpc).c_str());
        out << line.data();
    }
}

nlohmann::json transfers_to_json(const LinksReport& report) {
    nlohmann::json rows = nlohmann::json::array();
    for (const transfer_bench::Row& row : report.transfers) {
        rows.push_back({{"link", name_of(row.shape.link)},
                        {"tls", row.shape.has_tls},
                        {"medium", medium_of(row.shape)},
                        {"clients", row.shape.clients},
                        {"event_loops", row.shape.has_event_loops},
                        {"us", to_json(row.us)},
                        {"floor_us", to_json(row.floor_us)},
                        {"grpc_us", to_json(row.grpc_us)},
                        {"ratio_to_floor", to_json(row.ratio_to_floor)},
                        {"ratio_to_grpc", to_json(row.ratio_to_grpc)}});
        if (row.shape.has_tls)
            rows.back()["ratio_to_plain_text"] = to_json(row.ratio_to_plain_text);
    }
    return rows;
}

}  // namespace

Result<LinksReport> run_links_bench(const NodesBenchOptions& options,
                                    const std::vector<std::string>& links, Progress& progress) {
    return run_until_signal([&](const StopBySignal& stop) {
        const double began = now_us();
        LinksReport report{find_environment(Clock::calibrated()), {}, options.round_count(), {}};
        std::vector<std::string> names = {"grpc"};
        for (const std::string& name : links)
            if (std::ranges::count(names, name) == 0) names.push_back(name);
        const auto pools = static_cast<unsigned>(names.size()) * (Rig::kServerCount + 1);
        const MediumPlace place = or_throw(place_for_pools(options, pools));
        measure_transfers(options, links, stop, progress, report);  // It forks, so it comes first.
        for (const bool has_tls : {false, true}) {
            const auto scratch = or_throw(ScratchDirectory::make(place.directory));
            const std::string pem = has_tls ? scratch.path() + "/nodes.pem" : "";
            if (has_tls) or_throw(write_certificate(pem, Rig::kServerCount + 1));
            std::deque<Rig> rigs;
            for (const std::string& name : names)
                rigs.emplace_back(scratch.path() + "/" + name, std::nullopt, stop, Link{name, pem});
            note_medium(report.environment, place, Emulate::cache_line, rigs[0].medium());
            report.medium = rigs[0].medium().sentence();
            const std::array rows = {LinksRow{false, has_tls}, LinksRow{true, has_tls},
                                     LinksRow{true, has_tls, 16},
                                     LinksRow{true, has_tls, 1, Rig::kServerCount}};
            for (const LinksRow& row : rows) {
                const size_t all = 2 * rows.size() * (names.size() - 1);
                progress.at(
                    static_cast<double>(all + report.rows.size()) / static_cast<double>(2 * all),
                    "links");
                measure_links(row, rigs, options, report.rows);
            }
        }
        report.environment.seconds = (now_us() - began) / 1e6;
        return report;
    });
}

void print_table(const LinksReport& report, std::ostream& out) {
    print_heading(report.environment, report.medium, report.rounds, out, "loopback");
    out << "us: the time of the run for each operation; messages and forces: at all nodes\n\n"
        << "operation   TLS clients servers link       us  gRPC us       rate against gRPC "
           "messages "
           "forces\n";
    for (const LinksRow& row : report.rows) {
        std::array<char, 200> line = {};
        std::snprintf(line.data(), line.size(),
                      "%-11s %-3s %7u %7u %-4s %8.1f %8.1f %23s %8.5g %6.5g\n",
                      row.has_transaction ? "transaction" : "call", row.has_tls ? "yes" : "no",
                      row.clients, row.servers, row.link.c_str(), row.us.median, row.grpc_us.median,
                      with_spread(row.ratio_to_grpc).c_str(), row.messages, row.forces);
        out << line.data();
    }
    print_transfers(report, out);
}

nlohmann::json to_json(const LinksReport& report) {
    nlohmann::json results;
    for (const LinksRow& row : report.rows)
        results.push_back({{"operation", row.has_transaction ? "transaction" : "call"},
                           {"tls", row.has_tls},
                           {"clients", row.clients},
                           {"participants", row.servers},
                           {"grpc_us", to_json(row.grpc_us)},
                           {"link", row.link},
                           {"us", to_json(row.us)},
                           {"ratio_to_grpc", to_json(row.ratio_to_grpc)},
                           {"messages_per_commit", row.messages},
                           {"forces_per_commit", row.forces}});
    return {{"schema", 1},
            {"environment", to_json(report.environment)},
            {"medium", report.medium},
            {"rounds", report.rounds},
            {"results", results},
            {"transfers", transfers_to_json(report)}};
}

}  // namespace cinnabar::bench

// Other links beside gRPC. A transaction calls its servers one after the other, and each writes 64
// bytes and votes on its reply. A time is that of a slice for each operation, so those of
// concurrent clients overlap.
#include <algorithm>

#include "nodes/nodes_bench.hpp"
#include "nodes/workloads.hpp"
#include "transfer/rows.hpp"

namespace cinnabar::bench {

namespace {

struct Operation {
    bool has_transaction = true;  // Otherwise it is one empty call.
    uint32_t clients = 1, servers = 1;
};
constexpr std::array kOperations = {Operation{false}, Operation{}, Operation{true, 16},
                                    Operation{true, 1, 4}};

// The first name is "grpc". Each link has a rig of its own.
void add_link_rows(Run& run, const Options& options, const Scratch& scratch,
                   const std::vector<std::string>& names, bool has_tls, Json& json) {
    constexpr uint32_t kDirectFactor = 6;  // It makes the slices about equally long.
    std::map<std::string, Workloads> rigs;
    for (const std::string& name : names)
        rigs.try_emplace(name, scratch / name, RigSetup{.link = {name, has_tls}});
    run.environment().note_medium(scratch, rigs.at("grpc").medium());
    json["medium"] = rigs.at("grpc").medium().sentence();
    for (const Operation& one : kOperations) {
        const Workload workload{one.has_transaction ? &Stub::WriteAndVote : &Stub::Empty,
                                one.servers};
        const uint32_t count = std::max((options.quick ? 50 : 400) / one.servers / one.clients,
                                        options.quick ? 5U : 50U);
        std::vector<Case> cases;
        cases.reserve(names.size());
        for (const std::string& name : names)
            cases.push_back({name, [&] {
                                 return rigs.at(name).run(
                                     workload, one.clients,
                                     (name == "grpc" ? 1 : kDirectFactor) * count);
                             }});
        const Samples samples = run.interleave("links", cases, {options.round_count(), true});
        for (const std::string& name : std::span(names).subspan(1))
            json["results"].push_back(
                {{"operation", one.has_transaction ? "transaction" : "call"},
                 {"tls", has_tls},
                 {"clients", one.clients},
                 {"participants", one.servers},
                 {"grpc_us", quartiles(1e6 / samples.of("grpc"))},
                 {"link", name},
                 {"us", quartiles(1e6 / samples.of(name))},
                 {"ratio_to_grpc", samples.ratio(name, "grpc")},
                 {"messages_per_commit", median(samples.of(name, "messages"))},
                 {"forces_per_commit", median(samples.of(name, "forces"))}});
    }
}

// A folder that the user has named gets the rows for a disk only if it is on one.
Json transfer_rows(Run& run, const Options& options, const std::vector<std::string>& links) {
    std::vector<std::string> disks = usual_disk_directories(options.directory);
    std::erase_if(disks,
                  [](const std::string& folder) { return is_memory(file_system_of(folder)); });
    Json rows = Json::array();
    for (transfer_bench::Shape shape : transfer_bench::kShapes) {
        const auto folders = shape.is_on_disk ? disks : usual_directories(options.directory);
        if (std::ranges::count(links, name_of(shape.link)) == 0 || folders.empty()) continue;
        // Where room is short, smaller pools only cause more checkpoints.
        if (options.quick || !choose_place(folders, transfer_bench::kPoolsOfRow,
                                           {shape.pool_bytes, shape.pool_bytes, true}))
            shape.pool_bytes = kSmallPoolBytes;
        const Scratch scratch(folders, transfer_bench::kPoolsOfRow, shape.pool_bytes);
        if (shape.is_on_disk) run.environment().disk = scratch.place();
        rows.push_back(transfer_bench::measure(run, shape, scratch,
                                               {options.round_count(), options.quick, true}));
    }
    return rows;
}

}  // namespace

Report measure_links(Run& run, const Options& options, const std::vector<std::string>& links) {
    std::vector<std::string> names = {"grpc"};
    for (const std::string& name : links)
        if (std::ranges::count(names, name) == 0) names.push_back(name);
    const MediumPlace place =
        Scratch(usual_directories(options.directory),
                static_cast<unsigned>(names.size()) * (RigSetup().servers + 1), kSmallPoolBytes)
            .place();
    run.expect_comparisons(2 * kOperations.size() + transfer_bench::kShapes.size());
    // The transfers fork, so they come before any use of gRPC.
    Json json = {{"rounds", options.round_count()},
                 {"transfers", transfer_rows(run, options, links)}};
    for (const bool has_tls : {false, true})
        add_link_rows(run, options, Scratch(place), names, has_tls, json);
    return run.report(
        json, table(json["results"], {{"operation", "operation"},
                                      {"TLS", "tls"},
                                      {"clients", "clients"},
                                      {"servers", "participants"},
                                      {"link", "link"},
                                      {"us", "us"},
                                      {"gRPC us", "grpc_us"},
                                      {"rate against gRPC", "ratio_to_grpc", as_spread},
                                      {"messages", "messages_per_commit"},
                                      {"forces", "forces_per_commit"}}) +
                  "\nA transfer writes 56 B to a LoggedState here and at one server, and commits. "
                  "Its floor is a "
                  "bare two-phase commit on the same log and link, without TLS.\n" +
                  (run.environment().disk
                       ? "\n"
                       : "The disk is left out: name a folder on one with --directory.\n\n") +
                  table(json["transfers"], {{"link", "link"},
                                            {"TLS", "tls"},
                                            {"medium", "medium"},
                                            {"clients", "clients"},
                                            {"in a loop", "event_loops"},
                                            {"us", "us"},
                                            {"floor us", "floor_us"},
                                            {"time against floor", "ratio_to_floor", as_spread},
                                            {"rate against gRPC", "ratio_to_grpc", as_spread}}));
}

}  // namespace cinnabar::bench

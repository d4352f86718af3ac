#include "transfer/rows.hpp"

#include <algorithm>

namespace cinnabar::transfer_bench {

namespace {

using bench::Json;

struct Entry {
    std::string name;
    std::unique_ptr<Contender> contender;
    uint32_t transfers = 0;  // Each client makes so many in a round.
};

uint32_t transfers_of_client(const Shape& shape, uint32_t divisor) {
    const uint32_t all =
        shape.clients == 1 ? (shape.is_on_disk ? 400 : 10'000) : (shape.is_on_disk ? 6400 : 25'600);
    return std::max(all / divisor / shape.clients, 2U);
}

bool compares_early_votes(const Shape& shape) {
    return shape.is_on_disk && shape.clients == 1;
}

bool compares_visible_commits(const Shape& shape) {
    return shape.link == Link::tcp && !shape.has_tls;
}

// It runs long enough for checkpoints to have their share.
Json counts_of(const Entry& nodes, const Shape& shape) {
    const uint32_t transfers = 8 * nodes.transfers;
    const Counts before = nodes.contender->counts();
    nodes.contender->run(transfers);
    const Counts after = nodes.contender->counts();
    const auto each = [&](uint64_t Counts::*count) {
        return static_cast<double>(after.*count - before.*count) / (transfers * shape.clients);
    };
    return {{"allocations", each(&Counts::allocations)},
            {"mutexes", each(&Counts::mutexes)},
            {"context_switches", each(&Counts::context_switches)}};
}

std::vector<Entry> make_entries(const Shape& shape, const bench::Scratch& scratch,
                                const Method& method) {
    constexpr uint32_t kQuickDivisor = 40, kGrpcDivisor = 10;
    const uint32_t divisor = method.is_quick ? kQuickDivisor : 1;
    const uint32_t transfers = transfers_of_client(shape, divisor);
    const auto own = [&](const char* name) {
        std::filesystem::create_directory(scratch / name);
        return scratch / name;
    };
    Shape plain_text = shape, over_grpc = shape, voting_early = shape, visible = shape;
    plain_text.has_tls = false;
    over_grpc.link = Link::grpc;
    voting_early.votes_early = true;
    visible.has_lock_free_readers = true;
    std::vector<Entry> entries;
    entries.push_back({"floor", make_floor(shape, own("floor")), transfers});
    entries.push_back({"nodes", make_nodes(shape, own("nodes"), method.counter), transfers});
    if (shape.has_tls)
        entries.push_back({"plain", make_nodes(plain_text, own("plain")), transfers});
    if (compares_early_votes(shape))
        entries.push_back({"early", make_nodes(voting_early, own("early")), transfers});
    if (compares_visible_commits(shape))
        entries.push_back({"visible", make_nodes(visible, own("visible")), transfers});
    if (method.with_grpc)
        entries.push_back({"grpc", make_nodes(over_grpc, own("grpc")),
                           transfers_of_client(shape, divisor * kGrpcDivisor)});
    return entries;
}

// A first slice warms up, and writes each key once unless that would take long.
Json measure_here(bench::Run& run, const Shape& shape, const bench::Scratch& scratch,
                  const Method& method) {
    const std::vector<Entry> entries = make_entries(shape, scratch, method);
    std::vector<bench::Case> cases;
    for (const Entry& entry : entries) {
        const bool is_slow = shape.is_on_disk || method.is_quick || entry.name == "grpc";
        entry.contender->connect();
        entry.contender->run(is_slow ? entry.transfers : std::max(entry.transfers, kKeysPerClient));
        cases.push_back({entry.name, [&] {
                             return bench::time_us([&] { entry.contender->run(entry.transfers); }) /
                                    (entry.transfers * shape.clients);
                         }});
    }
    const bench::Samples us = run.interleave("transfers", cases, {method.rounds});
    Json row = {{"link", name_of(shape.link)},
                {"tls", shape.has_tls},
                {"medium", medium_of(shape)},
                {"clients", shape.clients},
                {"event_loops", shape.has_event_loops},
                {"us", bench::quartiles(us.of("nodes"))},
                {"floor_us", bench::quartiles(us.of("floor"))},
                {"ratio_to_floor", us.ratio("nodes", "floor")}};
    if (shape.has_tls) row["ratio_to_plain_text"] = us.ratio("nodes", "plain");
    if (compares_early_votes(shape))
        row.update({{"early_vote_us", bench::quartiles(us.of("early"))},
                    {"early_vote_ratio_to_floor", us.ratio("early", "floor")}});
    if (compares_visible_commits(shape))
        row.update({{"visible_us", bench::quartiles(us.of("visible"))},
                    {"visible_ratio_to_early_return", us.ratio("visible", "nodes")}});
    if (method.with_grpc)
        row.update({{"grpc_us", bench::quartiles(us.of("grpc"))},
                    {"ratio_to_grpc", us.ratio("grpc", "nodes")}});
    if (method.counter != nullptr) row.update(counts_of(entries[1], shape));
    return row;
}

}  // namespace

const char* name_of(Link link) {
    return std::array{"ucx", "tcp", "grpc"}.at(static_cast<size_t>(link));
}

// Each row has a process of its own, because it forks before it starts threads.
Json measure(bench::Run& run, const Shape& shape, const bench::Scratch& scratch,
             const Method& method) {
    const bench::Child child([&](const bench::Channel& parent) {
        parent.send_text(measure_here(run, shape, scratch, method).dump());
    });
    run.count_comparison();
    return Json::parse(child.receive_text(bench::Channel::kForEver));
}

}  // namespace cinnabar::transfer_bench

#include "verify/commit/scenario.hpp"

#include <algorithm>
#include <array>
#include <chrono>

namespace cinnabar::cluster {

namespace {

constexpr microseconds kFaulty{1'000'000};

Job draw_job(World& world, uint32_t nodes, int depth) {
    Job job{.node = {1 + world.below(nodes)}, .items = static_cast<uint32_t>(world.below(3))};
    for (uint64_t i = world.below(8); i < 2; ++i)
        job.reads.push_back(static_cast<List>(world.below(kLists)));
    job.at_once = world.chance(0.3);
    const uint64_t calls = depth == 0 ? 0 : world.below(3);
    for (uint64_t i = 0; i < calls; ++i) {
        Job call = draw_job(world, nodes, depth - 1);
        if (call.node != job.node) job.calls.push_back(std::move(call));
    }
    return job;
}

Time draw_time(World& world) {
    return Time{} + microseconds(world.below(kFaulty.count()));
}

// Half of the runs do not know a fault at all.
Faults draw_faults(World& world) {
    const auto draw = [&](double most) {
        return world.chance(0.5) ? 0 : most * static_cast<double>(world.below(100)) / 100;
    };
    return {.crash = draw(0.01),
            .pause = draw(0.01),
            .cut = draw(0.02),
            .loss = draw(0.05),
            .silence = draw(0.005),
            .repeat = draw(0.05),
            .operate = world.chance(0.2) ? 0.5 : 0};
}

Services draw_services(World& world) {
    const bool is_full = world.chance(0.3);  // the logs are
    return {.votes_abort = world.chance(0.5) ? 0.1 : 0,
            .votes_later = static_cast<double>(world.below(3)) / 2,
            .record_bytes = is_full ? 3000 + world.below(4500) : 4,
            .segments = is_full ? 6 + world.below(4) : Disk::kSegmentsMax};
}

}  // namespace

Scenario draw_scenario(uint64_t seed, uint32_t nodes, uint32_t transactions) {
    World world(seed);
    Scenario scenario{.seed = seed, .nodes = nodes, .safe_from = Time{} + kFaulty};
    scenario.faults = draw_faults(world);
    scenario.services = draw_services(world);
    if (world.chance(0.3)) scenario.clients = static_cast<uint32_t>(1 + world.below(2));
    for (uint32_t i = 0; i < transactions; ++i)
        scenario.transactions.push_back(
            {.when = draw_time(world),
             .job = draw_job(world, nodes + scenario.clients, 3),
             .commits = world.chance(0.9),
             .deadline = world.chance(0.2) ? std::chrono::milliseconds(1 + world.below(20))
                                           : kLongDeadline});
    for (uint64_t i = world.below(100); i > 0; --i)
        scenario.checkpoints.push_back({draw_time(world), {1 + world.below(nodes)}});
    if (world.chance(0.3))
        for (uint64_t i = 1 + world.below(10); i > 0; --i)
            scenario.crashes.push_back(
                {draw_time(world), {1 + world.below(nodes + scenario.clients)}});
    if (world.chance(0.3))
        for (Planned& planned : scenario.transactions)
            if (world.chance(0.3)) planned.heir = NodeId{1 + world.below(nodes + scenario.clients)};
    if (world.chance(0.1)) {
        const Time copied = draw_time(world);
        scenario.restore = {{1 + world.below(nodes)}, copied, std::max(copied, draw_time(world))};
    }
    scenario.registers = world.chance(0.2);
    if (world.chance(0.2))
        for (uint64_t node = 1; node <= nodes + scenario.clients; ++node)
            if (world.chance(0.4)) scenario.away.push_back({node});
    if (world.chance(0.3)) scenario.domain = Domain::page;
    if (world.chance(0.5))
        scenario.role =
            std::array{RoundRole::last_job, RoundRole::batch, RoundRole::loop}.at(world.below(3));
    return scenario;
}

}  // namespace cinnabar::cluster

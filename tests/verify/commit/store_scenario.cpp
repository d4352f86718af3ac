#include "store_scenario.hpp"

#include "store_workload.hpp"

namespace cinnabar::cluster {

namespace {

// Transactions begin about as often as a sync takes, so that they meet the early commits.
constexpr uint64_t kFaultyMicroseconds = 60'000;

Time draw_time(World& world) {
    return Time{} + microseconds(world.below(kFaultyMicroseconds));
}

// Half of the work is at node 1.
Job draw_job(World& world, uint32_t nodes, double calls) {
    Job job{.node = {world.chance(0.5) ? 1 : 1 + world.below(nodes)},
            .items = world.chance(0.2) ? 1U : 0U};
    for (double chance = calls; job.calls.size() < 2 && world.chance(chance); chance = 0.3) {
        Job call = draw_job(world, nodes, calls / 2);
        if (call.node != job.node) job.calls.push_back(std::move(call));
    }
    return job;
}

// Probes do not travel here, so a deadline ends each deadlock between nodes.
Planned draw_transaction(World& world, uint32_t nodes, double calls) {
    Planned planned{
        .when = draw_time(world),
        .job = draw_job(world, nodes, calls),
        .commits = world.chance(0.95),
        .deadline = std::chrono::milliseconds(1 + world.below(world.chance(0.2) ? 2 : 20))};
    if (world.chance(calls / 5)) planned.heir = NodeId{1 + world.below(nodes)};
    return planned;
}

// The oracle needs every outcome, so no operator decides and no pool is restored.
void adapt(Scenario& scenario, uint32_t transactions) {
    World world(~scenario.seed);
    const auto draw = [&](double most) { return most * static_cast<double>(world.below(4)) / 3; };
    scenario.safe_from = Time{} + microseconds(kFaultyMicroseconds);
    scenario.domain = Domain::page;
    scenario.async_commits = 0.85;  // No other event comes within a blocking commit.
    scenario.restore.reset();
    scenario.away.clear();
    scenario.crashes.clear();
    scenario.services = {.votes_abort = scenario.services.votes_abort,
                         .votes_later = scenario.services.votes_later};
    scenario.faults.operate = 0;
    scenario.faults.crash = draw(0.01);
    scenario.faults.sync = draw(0.03);
    const double calls = draw(0.4);
    for (uint32_t i = 0; i < transactions; ++i)
        scenario.transactions.push_back(
            draw_transaction(world, scenario.nodes + scenario.clients, calls));
    scenario.checkpoints.resize(scenario.checkpoints.size() / 10);
    for (At& checkpoint : scenario.checkpoints) checkpoint.when = draw_time(world);
    scenario.make_workload = [](Cluster& cluster) {
        return std::make_unique<StoreWorkload>(cluster);
    };
}

}  // namespace

Seeds store_seeds(uint64_t first, uint64_t count) {
    return {.first = first,
            .count = count,
            .nodes = 3,
            .transactions = 0,
            .adapt = [](Scenario& scenario) { adapt(scenario, 200); }};
}

}  // namespace cinnabar::cluster

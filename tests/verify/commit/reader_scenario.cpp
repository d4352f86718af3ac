#include "reader_scenario.hpp"

#include <numeric>
#include <utility>

namespace cinnabar::cluster {

namespace {

// The transactions of a usual scenario rarely meet, so its times are divided by this.
constexpr int kCompression = 10;

void compress(Time& time) {
    time = Time{} + time.time_since_epoch() / kCompression;
}

// Half of the calls below the first level are dropped, so that many stay on the short path.
void make_reader(Job& job, World& world) {
    job.items = 0;
    for (uint64_t reads = world.below(4); reads > 0; --reads)
        job.reads.push_back(static_cast<List>(world.below(kLists)));
    for (Job& call : job.calls) {
        if (world.chance(0.5)) call.calls.clear();
        make_reader(call, world);
    }
}

void adapt_to_readers(Scenario& scenario) {
    World world(~scenario.seed);
    scenario.services.declares_locks = true;
    scenario.services.listens = world.chance(0.5) ? 0.2 : 0;
    for (Planned& planned : scenario.transactions) {
        compress(planned.when);
        if (world.chance(0.7)) make_reader(planned.job, world);
    }
    for (At& checkpoint : scenario.checkpoints) compress(checkpoint.when);
    for (At& crash : scenario.crashes) compress(crash.when);
    if (scenario.restore) {
        compress(scenario.restore->copied);
        compress(scenario.restore->restored);
    }
    compress(scenario.safe_from);
}

}  // namespace

Seeds reader_seeds(uint64_t first, uint64_t count) {
    return {
        .first = first, .count = count, .nodes = 4, .transactions = 80, .adapt = adapt_to_readers};
}

Scenario leaf_restarts_under_a_reader(uint64_t seed) {
    const auto at = [](uint64_t ms) { return Time{} + std::chrono::milliseconds(ms); };
    std::vector<List> lists(kLists);
    std::iota(lists.begin(), lists.end(), 0);
    const Job read_1{{1}, 0, {}, lists}, read_2{{2}, 0, {}, lists}, idle{{5}, 0};
    Job reader{{3}, 0, {{{4}, 0, {read_2}}}};
    reader.calls.insert(reader.calls.end(), 60, idle);
    reader.calls.push_back(read_1);
    Scenario scenario{.seed = seed,
                      .nodes = 5,
                      .transactions = {{at(25), std::move(reader)}},
                      .crashes = {{at(35), {2}}},
                      .services = {.declares_locks = true},
                      .safe_from = at(200)};
    for (uint64_t ms = 36; ms < 150; ms += 5)
        scenario.transactions.push_back({at(ms), {{1}, 1, {{{2}}}}});
    return scenario;
}

}  // namespace cinnabar::cluster

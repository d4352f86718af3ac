// How long a transaction waits while the node checkpoints a large state because it is low on space.
#include <algorithm>
#include <utility>

#include "cinnabar/retry.hpp"
#include "force/clock.hpp"
#include "force/statistics.hpp"
#include "store/cases.hpp"
#include "store/cinnabar_store.hpp"

namespace cinnabar::store_bench {
namespace {

// The time from the end of one save to the end of the next. What a checkpoint does after its save
// falls into the next cycle.
struct Cycle {
    double longest_wait_ms = 0;
    double commits_per_s = 0;
    double save_ms = 0;
};

Result<Cycle> run_cycle(CinnabarStore& store, Workload& workload, const bench::StopBySignal& stop) {
    const uint64_t saves = store.state().saves();
    const uint64_t start_ns = bench::Clock::monotonic_ns();
    uint64_t now_ns = start_ns, longest_ns = 0, commits = 0;
    do {
        if (auto ok = stop.go_on(); !ok) return fail(ok.error());
        if (auto done = workload.commit(store, 0); !done) return fail(done.error());
        const uint64_t before_ns = std::exchange(now_ns, bench::Clock::monotonic_ns());
        longest_ns = std::max(longest_ns, now_ns - before_ns);
        ++commits;
    } while (store.state().saves() == saves);
    return Cycle{static_cast<double>(longest_ns) / 1e6,
                 static_cast<double>(commits) * 1e9 / static_cast<double>(now_ns - start_ns),
                 static_cast<double>(store.state().last_save_ns()) / 1e6};
}

}  // namespace

Result<void> time_checkpoints(benchmark::State& state, const Setup& setup,
                              std::unique_ptr<KeyValueState> participant) {
    auto store = CinnabarStore::open(setup.site, std::move(participant));
    if (!store) return fail(store.error());
    const Draws draws(setup.keys, Distribution::uniform);
    Workload workload(draws);
    auto filled = run_transaction(
        (*store)->node(), [&](const Tid& tid) { return (*store)->state().fill(tid, setup.keys); });
    if (!filled) return filled;
    workload.begin_slice(1, Sharing::same_keys);

    std::vector<double> waits, rates, saves;
    while (state.KeepRunning()) {
        const auto cycle = run_cycle(**store, workload, setup.stop);
        if (!cycle) return fail(cycle.error());
        waits.push_back(cycle->longest_wait_ms);
        rates.push_back(cycle->commits_per_s);
        saves.push_back(cycle->save_ms);
    }
    state.counters["state_mb"] = static_cast<double>(setup.keys * kSavedEntryBytes) / 1e6;
    state.counters["longest_wait_ms"] = std::ranges::max(waits);
    state.counters["median_longest_wait_ms"] = bench::quartiles(waits).median;
    state.counters["commits_per_s"] = bench::quartiles(rates).median;
    state.counters["save_ms"] = bench::quartiles(saves).median;
    return workload.check(**store);
}

}  // namespace cinnabar::store_bench

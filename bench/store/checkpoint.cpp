// How long a transaction waits while the node checkpoints a large state because it is low on space.
#include <algorithm>
#include <utility>

#include "cinnabar/retry.hpp"
#include "store/cases.hpp"
#include "store/cinnabar_store.hpp"

namespace cinnabar::store_bench {

// A cycle runs from the end of one save to the end of the next. What a checkpoint does after its
// save falls into the next cycle.
void time_checkpoints(benchmark::State& state, const Setup& setup,
                      std::unique_ptr<KeyValueState> participant) {
    const auto store = value_of(CinnabarStore::open(setup.site, std::move(participant)));
    const Draws draws(setup.keys, Distribution::uniform);
    Workload workload(draws);
    value_of(run_transaction(store->node(),
                             [&](const Tid& tid) { return store->state().fill(tid, setup.keys); }));
    workload.begin_slice(1, Sharing::same_keys);
    const auto cycle = [&]() -> bench::Sample {
        const uint64_t saves = store->state().saves();
        const double began_us = bench::now_us();
        double longest_us = 0, commits = 0;
        for (double last_us = began_us; store->state().saves() == saves; ++commits) {
            bench::throw_if_stopped();
            value_of(workload.commit(*store, 0));
            const double before_us = std::exchange(last_us, bench::now_us());
            longest_us = std::max(longest_us, last_us - before_us);
        }
        return {commits * 1e6 / (bench::now_us() - began_us),
                {{"wait_ms", longest_us / 1e3},
                 {"save_ms", static_cast<double>(store->state().last_save_ns()) / 1e6}}};
    };
    const bench::Samples samples = bench::run_rounds(state, setup.run, {{"commits", cycle}}, false);
    state.counters["state_mb"] = static_cast<double>(setup.keys * kSavedEntryBytes) / 1e6;
    state.counters["longest_wait_ms"] = samples.of("commits", "wait_ms").max();
    state.counters["median_longest_wait_ms"] = bench::median(samples.of("commits", "wait_ms"));
    state.counters["save_ms"] = bench::median(samples.of("commits", "save_ms"));
    value_of(workload.check(*store));
}

}  // namespace cinnabar::store_bench

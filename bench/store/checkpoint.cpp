// How long a transaction waits in a large store, whose node checkpoints when it is low on space.
#include <algorithm>
#include <utility>

#include "store/subject.hpp"

namespace cinnabar::store_bench {
namespace {

// One thread commits without a pause. For a store that saves its whole state, the slice runs from
// the end of one checkpoint to the end of the next, so none runs in another store's slice.
bench::Sample commit_for_a_cycle(Subject& subject, uint64_t length_ns) {
    constexpr unsigned kCommitsPerCheck = 64;
    Store& store = subject.store();
    subject.workload().begin_slice({});
    const std::optional<uint64_t> checkpoint = store.last_checkpoint();
    const double began_us = bench::now_us();
    double longest_us = 0, commits = 0, last_us = began_us;
    do {
        bench::throw_if_stopped();
        for (unsigned commit = 0; commit < kCommitsPerCheck; ++commit) {
            value_of(subject.workload().commit(store, 0));
            const double before_us = std::exchange(last_us, bench::now_us());
            longest_us = std::max(longest_us, last_us - before_us);
        }
        commits += kCommitsPerCheck;
    } while (checkpoint ? store.last_checkpoint() == checkpoint
                        : (last_us - began_us) * 1e3 < static_cast<double>(length_ns));
    return {commits * 1e6 / (last_us - began_us), {{"wait_ms", longest_us / 1e3}}};
}

void report_waits(benchmark::State& state, const std::string& prefix, const bench::Series& waits) {
    state.counters[prefix + "longest_wait_ms"] = waits.max();
    state.counters[prefix + "median_longest_wait_ms"] = bench::median(waits);
}

void report_size(benchmark::State& state, const Setup& setup) {
    state.counters["state_mb"] = static_cast<double>(setup.keys * kSavedEntryBytes) / 1e6;
}

}  // namespace

void compare_longest_commits(benchmark::State& state, const Setup& setup,
                             const std::vector<StoreKind>& kinds) {
    constexpr uint64_t kSlicesPerCycle = 12;  // The baselines run about as long as a cycle lasts.
    const auto slice = [&](Subject& subject) {
        return commit_for_a_cycle(subject, kSlicesPerCycle * setup.slice_ns);
    };
    const bench::Samples samples =
        compare_stores(state, setup, kinds, Distribution::uniform, slice, false);
    const bench::Series first = samples.of(kinds.front().name, "wait_ms");
    for (const StoreKind& kind : kinds) {
        const bench::Series waits = samples.of(kind.name, "wait_ms");
        report_waits(state, kind.name + "_", waits);
        if (&kind != &kinds.front())
            state.counters["wait_ratio_to_" + kind.name] = bench::median(first / waits);
    }
    report_size(state, setup);
}

void time_checkpoints(benchmark::State& state, const Setup& setup, const StoreKind& kind) {
    const Draws draws(setup.keys, Distribution::uniform);
    Subject subject(kind, setup, draws);
    const auto cycle = [&] { return commit_for_a_cycle(subject, setup.slice_ns); };
    const bench::Samples samples = bench::run_rounds(state, setup.run, {{"commits", cycle}}, false);
    report_waits(state, "", samples.of("commits", "wait_ms"));
    report_size(state, setup);
    const double began_us = bench::now_us();
    value_of(subject.store().checkpoint());
    state.counters["save_ms"] = (bench::now_us() - began_us) / 1e3;
    subject.close();
}

}  // namespace cinnabar::store_bench

// The cases of cinnabar_store_bench. Each starts with new stores in an empty directory, sets the
// counters of `state`, and throws if a store does not hold what was committed.
#pragma once

#include <benchmark/benchmark.h>

#include <cstdint>
#include <string>
#include <vector>

#include "harness/counters.hpp"
#include "store/store.hpp"
#include "store/workload.hpp"

namespace cinnabar::store_bench {

struct StoreKind {
    std::string name;
    OpenStore open = nullptr;
};

struct Setup {
    Site site;
    uint32_t keys = 0;
    uint64_t slice_ns = 0;
    bench::Run& run;
};

// Compares the first store's rate of transactions with that of the others.
void compare_rates(benchmark::State& state, const Setup& setup, const std::vector<StoreKind>& kinds,
                   Distribution distribution, Mix mix, unsigned threads);
// The same for one writer, while another thread scans all rows without a pause.
void compare_beside_scans(benchmark::State& state, const Setup& setup,
                          const std::vector<StoreKind>& kinds);
// Compares two threads that use different keys with one thread.
void compare_threads(benchmark::State& state, const Setup& setup);
// Eight threads transfer between four accounts, with exclusive reads and with plain ones.
void compare_transfers(benchmark::State& state, const Setup& setup);
// One thread commits without a pause. An iteration lasts until the node, short of space, has saved
// the state once more.
void time_checkpoints(benchmark::State& state, const Setup& setup, const StoreKind& kind);
// The same for several stores, of which it compares the longest commits.
void compare_longest_commits(benchmark::State& state, const Setup& setup,
                             const std::vector<StoreKind>& kinds);

}  // namespace cinnabar::store_bench

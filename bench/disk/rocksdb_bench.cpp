// Compares forces on a disk with those of other logs, and blocking calls with calls in flight.
//
// Usage: cinnabar_rocksdb_bench [Google Benchmark's options] [DIRECTORY]
//
// One iteration is a round: a slice of each contender, in rotating order. harness/counters.hpp
// describes the counters. A put of RocksDB also inserts into a memtable, which a log does not have.
#include <benchmark/benchmark.h>
#include <rocksdb/version.h>

#include <cstdio>
#include <string>
#include <vector>

#include "disk/contenders.hpp"
#include "harness/counters.hpp"
#include "harness/storage.hpp"

namespace cinnabar::disk_bench {
namespace {

using Cases = std::vector<Case>;

bench::MediumPlace chosen_place;
bool any_failed = false;

// `open` gets a new directory.
void compare(benchmark::State& state, const std::function<Cases(const std::string&)>& open) {
    any_failed |= !bench::run_case(state, [&](bench::Run& run) {
        const bench::Scratch scratch(chosen_place);
        bench::run_rounds(state, run, open(scratch.path()));
    });
}

void against_peers(benchmark::State& state, const Load& load) {
    compare(state, [&](const std::string& folder) {
        return Cases{open_stream(folder + "/cinnabar", load),
                     open_rocksdb(folder + "/rocksdb", load, false),
                     open_rocksdb(folder + "/recycling", load, true),
                     open_berkeley(folder + "/berkeley", load)};
    });
    if (!state.counters.contains("ratio_to_rocksdb")) return;
    for (const std::string quartile : {"", "_q1", "_q3"})
        state.counters["ratio" + quartile] = state.counters["ratio_to_rocksdb" + quartile];
}

void against_blocking(benchmark::State& state, Case (*open)(const std::string&, const Load&)) {
    const auto in_flight = static_cast<unsigned>(state.range(0));
    compare(state, [&](const std::string& folder) {
        return Cases{open(folder + "/in_flight", {.in_flight = in_flight}),
                     open(folder + "/blocking", {})};
    });
}

void forced_append_against_synced_put(benchmark::State& state) {
    against_peers(state, {.threads = static_cast<unsigned>(state.range(0))});
}
void larger_records(benchmark::State& state) {
    against_peers(state, {.record_bytes = static_cast<size_t>(state.range(0))});
}
void records_in_flight(benchmark::State& state) {
    against_blocking(state, open_stream);
}
void commits_in_flight(benchmark::State& state) {
    against_blocking(state, open_journal);
}
void puts_in_flight(benchmark::State& state) {
    against_blocking(state, open_table);
}

constexpr auto in_rounds = [](auto* benchmark) {
    benchmark->Iterations(15)->UseRealTime()->Unit(benchmark::kMillisecond);
};
BENCHMARK(forced_append_against_synced_put)
    ->ArgName("writers")
    ->Arg(1)
    ->Arg(8)
    ->Arg(32)
    ->Apply(in_rounds);
BENCHMARK(larger_records)->ArgName("bytes")->Arg(8 << 10)->Arg(64 << 10)->Apply(in_rounds);
BENCHMARK(records_in_flight)->ArgName("window")->Arg(32)->Arg(256)->Apply(in_rounds);
BENCHMARK(commits_in_flight)->ArgName("window")->Arg(64)->Apply(in_rounds);
BENCHMARK(puts_in_flight)->ArgName("window")->Arg(64)->Apply(in_rounds);

int run(int argc, char** argv) {
    benchmark::Initialize(&argc, argv);
    std::vector<std::string> directories = bench::usual_disk_directories();
    if (argc > 1 && argv[argc - 1][0] != '-') directories = {argv[--argc]};
    if (benchmark::ReportUnrecognizedArguments(argc, argv)) return 1;
    const auto place = bench::choose_place(directories, 4, {512U << 20, 512U << 20, true, 0, ""});
    if (!place) {
        std::fprintf(stderr, "no directory on a disk: %s\n", place.error().message.c_str());
        return 2;
    }
    benchmark::AddCustomContext("directory", place->directory);
    benchmark::AddCustomContext(
        "file_system",
        place->file_system + (bench::is_memory(place->file_system) ? " (memory, NOT A DISK)" : ""));
    benchmark::AddCustomContext("rocksdb", rocksdb::GetRocksVersionAsString());
    for (const std::string& warning : bench::warnings_on(bench::storage_of(place->directory)))
        std::fprintf(stderr, "%s\n", warning.c_str());
    chosen_place = *place;
    benchmark::RunSpecifiedBenchmarks();
    benchmark::Shutdown();
    return any_failed ? 2 : 0;
}

}  // namespace
}  // namespace cinnabar::disk_bench

int main(int argc, char** argv) {
    return cinnabar::disk_bench::run(argc, argv);
}

// Measures KeyValueStore beside a hand-written LoggedState, RocksDB, LMDB and SQLite.
// engine/doc/internals/BENCHMARK_METHODS.md describes the method, and --help the options.
#include <benchmark/benchmark.h>

#include <algorithm>
#include <charconv>
#include <cstdio>
#include <optional>

#include "harness/storage.hpp"
#include "store/cases.hpp"
#include "store/cinnabar_store.hpp"

namespace cinnabar::store_bench {
namespace {

void print_help() {
    std::puts(
        "usage: cinnabar_store_bench [OPTION...]\n"
        "  --tmpfs=FOLDER, --disk=FOLDER  where the stores keep their files\n"
        "  --keys=N        keys of the cases that have no large state (default: 100000)\n"
        "  --rounds=N      rounds of those cases (default: 9)\n"
        "  --no_baselines  run only KeyValueStore, for example under a profiler\n"
        "  --quick         small states and short rounds, whose figures mean nothing\n"
        "and the options of Google Benchmark:");
    benchmark::PrintDefaultHelp();
}

struct Options {
    std::vector<std::string> tmpfs = bench::usual_directories();
    std::vector<std::string> disk = bench::usual_disk_directories();
    bool has_baselines = true;
    bool is_quick = false;
    uint32_t keys = 100'000;
    uint32_t rounds = 9;
    // On tmpfs a slice must span a checkpoint, or the median would leave out their cost.
    uint64_t tmpfs_slice_ns = 200'000'000;
    uint64_t disk_slice_ns = 100'000'000;
    uint32_t checkpoint_keys = 200'000'000 / kSavedEntryBytes;
    uint32_t checkpoints = 3;
    uint64_t pool_bytes_min = CreateOptions{}.pool_bytes;
};

Result<void> parse_count(const std::string& name, std::string_view text, uint32_t& count) {
    constexpr uint32_t kCountMax = 100'000'000;
    const auto [end, error] = std::from_chars(text.begin(), text.end(), count);
    if (error == std::errc() && end == text.end() && count >= 1 && count <= kCountMax) return {};
    return fail(Errc::invalid_argument,
                name + " takes a number from 1 to " + std::to_string(kCountMax));
}

Result<Options> parse_options(const std::vector<std::string>& words) {
    Options options;
    if (std::ranges::count(words, "--quick") != 0) {
        options = {.is_quick = true,
                   .keys = 1000,
                   .rounds = 2,
                   .tmpfs_slice_ns = 5'000'000,
                   .disk_slice_ns = 5'000'000,
                   .checkpoint_keys = 10'000,
                   .checkpoints = 1,
                   .pool_bytes_min = 0};
    }
    for (const std::string& word : words) {
        const std::string name = word.substr(0, word.find('='));
        const std::string value = word.substr(std::min(word.size(), name.size() + 1));
        Result<void> parsed;
        if (name == "--tmpfs")
            options.tmpfs = {value};
        else if (name == "--disk")
            options.disk = {value};
        else if (name == "--keys")
            parsed = parse_count(name, value, options.keys);
        else if (name == "--rounds")
            parsed = parse_count(name, value, options.rounds);
        else if (word == "--no_baselines")
            options.has_baselines = false;
        else if (word != "--quick")
            parsed = fail(Errc::invalid_argument, "unknown option " + word + "; see --help");
        if (!parsed) return fail(parsed.error());
    }
    return options;
}

// Returns the stores to compare, and describes them in the output.
std::vector<StoreKind> choose_stores(const Options& options) {
    std::vector<StoreKind> kinds = {{"cinnabar", open_key_value_store}};
    benchmark::AddCustomContext("cinnabar",
                                "KeyValueStore. It keeps all its data in memory, while RocksDB, "
                                "LMDB and SQLite can hold more than fits there.");
    if (!options.has_baselines) return kinds;
    kinds.push_back({"map", open_map_store});
    benchmark::AddCustomContext("map", "a LoggedState over std::map, as in the manual");
#if CINNABAR_BENCH_ROCKSDB
    kinds.push_back({"rocksdb", open_rocksdb});
    benchmark::AddCustomContext("rocksdb", rocksdb_version() + ", TransactionDB with sync");
    kinds.push_back({"rocksdb_optimistic", open_optimistic_rocksdb});
    benchmark::AddCustomContext("rocksdb_optimistic", "OptimisticTransactionDB with sync");
#else
    benchmark::AddCustomContext("rocksdb", "not measured: the build lacked librocksdb-dev");
#endif
#if CINNABAR_BENCH_LMDB
    kinds.push_back({"lmdb", open_lmdb});
    benchmark::AddCustomContext("lmdb", lmdb_version() + ", with sync; MDB_WRITEMAP on tmpfs");
#else
    benchmark::AddCustomContext("lmdb", "not measured: the build lacked liblmdb-dev");
#endif
#if CINNABAR_BENCH_SQLITE
    kinds.push_back({"sqlite", open_sqlite});
    benchmark::AddCustomContext("sqlite", sqlite_version() + ", WAL with synchronous=FULL");
#else
    benchmark::AddCustomContext("sqlite", "not measured: the build lacked libsqlite3-dev");
#endif
    return kinds;
}

// Registers the cases with Google Benchmark, and gives each a directory of its own when it runs.
class Suite {
  public:
    explicit Suite(Options options)
        : options_(std::move(options)), kinds_(choose_stores(options_)) {}

    void add_cases(bool is_tmpfs) {
        const std::string medium = is_tmpfs ? "/tmpfs" : "/disk";
        const Shape usual = {is_tmpfs, options_.keys, options_.rounds, kinds_.size()};
        const auto add_rates = [&](const std::string& name, Distribution distribution, Mix mix) {
            for (const unsigned threads : {1U, 2U, 8U, kThreadsMax}) {
                add(name + "/threads:" + std::to_string(threads), usual,
                    [=, this](benchmark::State& state, const Setup& setup) {
                        compare_rates(state, setup, kinds_, distribution, mix, threads);
                    });
            }
        };
        add_rates("puts" + medium + "/uniform", Distribution::uniform, Mix::four_puts);
        add_rates("puts" + medium + "/skewed", Distribution::skewed, Mix::four_puts);
        add_rates("ycsb_b" + medium, Distribution::skewed, Mix::ycsb_b);
        add_rates("ycsb_c" + medium, Distribution::skewed, Mix::ycsb_c);
        add_rates("hot_key" + medium, Distribution::uniform, Mix::hot_key);
        add("beside_scans" + medium, usual, [this](benchmark::State& state, const Setup& setup) {
            compare_beside_scans(state, setup, kinds_);
        });
        const Shape alone = {is_tmpfs, options_.keys, options_.rounds};
        add("different_keys" + medium, alone, compare_threads);
        add("transfers" + medium, alone, compare_transfers);
    }

    // These run only on tmpfs. On a disk, one thread takes minutes to fill the log often enough.
    void add_checkpoint_cases() {
        Shape large = {true, options_.checkpoint_keys, options_.checkpoints};
        add("checkpoint/tmpfs/save", large, [](benchmark::State& state, const Setup& setup) {
            time_checkpoints(state, setup, {"map", open_map_store});
        });
        add("checkpoint/tmpfs/snapshot", large, [](benchmark::State& state, const Setup& setup) {
            time_checkpoints(state, setup, {"cinnabar", open_key_value_store});
        });
        large.stores = kinds_.size();
        add("longest_commit/tmpfs", large, [this](benchmark::State& state, const Setup& setup) {
            compare_longest_commits(state, setup, kinds_);
        });
    }

    bool has_failed() const { return has_failed_; }

  private:
    using Case = std::function<void(benchmark::State&, const Setup&)>;
    struct Shape {
        bool is_tmpfs;
        uint32_t keys;
        uint32_t iterations;
        size_t stores = 1;
    };

    void add([[maybe_unused]] const std::string& name, const Shape& shape, const Case& body) {
        [[maybe_unused]] const auto run_or_report = [=, this](benchmark::State& state) {
            has_failed_ |=
                !bench::run_case(state, [&](bench::Run& run) { measure(state, run, shape, body); });
        };
#ifndef __clang_analyzer__  // It does not see that the library takes ownership of the case.
        benchmark::RegisterBenchmark(name.c_str(), run_or_report)
            ->Iterations(shape.iterations)
            ->UseRealTime()
            ->Unit(benchmark::kMillisecond);
#endif
    }

    void measure(benchmark::State& state, bench::Run& run, const Shape& shape,
                 const Case& body) const {
        const uint32_t keys = (shape.keys + kThreadsMax - 1) / kThreadsMax * kThreadsMax;
        const uint64_t pool_bytes =
            std::max(options_.pool_bytes_min, advised_pool_bytes(keys * kSavedEntryBytes));
        constexpr uint64_t kBaselineBytes = uint64_t{256} << 20;
        const bench::Scratch scratch(shape.is_tmpfs ? options_.tmpfs : options_.disk, 1,
                                     shape.stores * pool_bytes + kBaselineBytes);
        std::string label = shape.is_tmpfs ? "pool emulated on " : "on ";
        label += scratch.place().file_system;
        if (bench::is_memory(scratch.place().file_system) != shape.is_tmpfs)
            label += shape.is_tmpfs ? ", NOT TMPFS" : ", NOT A DISK";
        if (const bench::Storage storage = bench::storage_of(scratch.path()); !shape.is_tmpfs)
            label += !storage.not_durable.empty() ? ", NOT DURABLE"
                     : storage.is_hidden          ? ", durability NOT CHECKED"
                                                  : "";
        state.SetLabel(label + (options_.is_quick ? ", too quick to mean anything" : ""));
        const Site site = {scratch.path(), shape.is_tmpfs, pool_bytes};
        const uint64_t slice_ns = shape.is_tmpfs ? options_.tmpfs_slice_ns : options_.disk_slice_ns;
        body(state, {site, keys, slice_ns, run});
    }

    const Options options_;
    const std::vector<StoreKind> kinds_;
    bool has_failed_ = false;
};

int run_suite(int argc, char** argv) {
    benchmark::Initialize(&argc, argv, print_help);
    const auto options = parse_options({argv + 1, argv + argc});
    if (!options) {
        std::fprintf(stderr, "cinnabar_store_bench: %s\n", options.error().message.c_str());
        return 1;
    }
    benchmark::AddCustomContext(
        "transaction", "four puts of 100 B among " + std::to_string(options->keys) + " keys");
    Suite suite(*options);
    suite.add_cases(true);
    suite.add_cases(false);
    suite.add_checkpoint_cases();
    const size_t cases = benchmark::RunSpecifiedBenchmarks();
    benchmark::Shutdown();
    if (cases == 0) return 1;
    return suite.has_failed() ? 2 : 0;
}

}  // namespace
}  // namespace cinnabar::store_bench

int main(int argc, char** argv) {
    return cinnabar::store_bench::run_suite(argc, argv);
}

// Compares forced appends to one stream with RocksDB's synced puts on the same disk.
//
// Usage: cinnabar_rocksdb_bench [Google Benchmark's options] [DIRECTORY]
//
// Both use their default options and 256 B records. One iteration is a round: a slice of each, in
// alternating order. The counter `ratio` is the median over the rounds of cinnabar's rate divided
// by RocksDB's. A put also inserts into a memtable, which a log does not have.
#include <benchmark/benchmark.h>
#include <rocksdb/db.h>
#include <rocksdb/version.h>

#include <array>
#include <atomic>
#include <cstdio>
#include <memory>
#include <string>
#include <vector>

#include "cinnabar/log.hpp"
#include "force/place.hpp"
#include "force/statistics.hpp"
#include "force/stop.hpp"
#include "force/throughput.hpp"

namespace cinnabar::bench {
namespace {

constexpr int kRounds = 15;
constexpr uint64_t kSliceNs = 100'000'000;
constexpr uint64_t kSliceRecordsMax = 100'000;  // fill half of a default pool
constexpr std::array<char, 256> kRecord = {'r'};

// Measures one slice with the given number of threads, and returns records per second.
using Contender = std::function<Result<double>(unsigned)>;

Result<Contender> open_cinnabar(const std::string& path) {
    if (auto made = Log::create(path); !made) return fail(made.error());
    auto opened = Log::open(path);
    if (!opened) return fail(opened.error());
    auto log = std::make_shared<Log>(std::move(*opened));
    auto stream = log->add_stream("bench", Writers::many);
    if (!stream) return fail(stream.error());
    const auto service = log->add_service("bench", "bench");
    if (!service) return fail(service.error());
    return [log, stream = *stream, service = *service](unsigned threads) mutable -> Result<double> {
        auto rate = measure_throughput(threads, kSliceNs, kSliceRecordsMax, [&](unsigned) {
            return stream.append(std::as_bytes(std::span(kRecord))).map([](Lsn) {});
        });
        if (!rate) return rate;
        return log->release(service, stream.durable()).map([&] { return *rate; });
    };
}

Result<void> result_of(const rocksdb::Status& status) {
    if (status.ok()) return {};
    return fail(Errc::io, "RocksDB: " + status.ToString());
}

Result<Contender> open_rocksdb(const std::string& path) {
    rocksdb::Options options;
    options.create_if_missing = true;
    rocksdb::DB* opened = nullptr;
    if (auto ok = result_of(rocksdb::DB::Open(options, path, &opened)); !ok) {
        return fail(ok.error());
    }
    const std::shared_ptr<rocksdb::DB> db(opened);
    const auto keys = std::make_shared<std::atomic<uint64_t>>(0);
    return [db, keys](unsigned threads) {
        rocksdb::WriteOptions synced;
        synced.sync = true;
        return measure_throughput(threads, kSliceNs, kSliceRecordsMax, [&](unsigned) {
            // Ascending keys are the memtable's cheapest case.
            const uint64_t key = __builtin_bswap64(keys->fetch_add(1));
            return result_of(db->Put(synced, {reinterpret_cast<const char*>(&key), sizeof key},
                                     {kRecord.data(), kRecord.size()}));
        });
    };
}

Result<void> compare(benchmark::State& state, const std::string& directory) {
    static const StopBySignal stop;  // A signal also ends the later cases.
    if (auto ok = stop.go_on(); !ok) return ok;
    const auto threads = static_cast<unsigned>(state.range(0));
    const auto scratch = ScratchDirectory::make(directory);
    if (!scratch) return fail(scratch.error());
    const std::array contenders = {open_cinnabar(scratch->path() + "/cinnabar"),
                                   open_rocksdb(scratch->path() + "/rocksdb")};
    for (const auto& contender : contenders) {
        if (!contender) return fail(contender.error());
        if (auto warm_up = (*contender)(threads); !warm_up) return fail(warm_up.error());
    }
    std::array<std::vector<double>, 2> rates;
    for (size_t round = 0; state.KeepRunning(); ++round) {
        if (auto ok = stop.go_on(); !ok) return ok;
        for (const size_t turn : {round % 2, 1 - round % 2}) {
            const auto rate = (*contenders[turn])(threads);
            if (!rate) return fail(rate.error());
            rates[turn].push_back(*rate);
        }
    }
    const Quartiles ratio = ratio_quartiles(rates[0], rates[1]);
    state.counters["cinnabar_per_s"] = quartiles(rates[0]).median;
    state.counters["rocksdb_per_s"] = quartiles(rates[1]).median;
    state.counters["ratio"] = ratio.median;
    state.counters["ratio_q1"] = ratio.q1;
    state.counters["ratio_q3"] = ratio.q3;
    return {};
}

std::string chosen_directory;
bool any_failed = false;

void forced_append_against_synced_put(benchmark::State& state) {
    const auto done = compare(state, chosen_directory);
    if (done) return;
    state.SkipWithError(done.error().message.c_str());
    any_failed = true;
}
BENCHMARK(forced_append_against_synced_put)
    ->ArgName("writers")
    ->Arg(1)
    ->Arg(8)
    ->Arg(32)
    ->Iterations(kRounds)
    ->UseRealTime()
    ->Unit(benchmark::kMillisecond);

int run(int argc, char** argv) {
    benchmark::Initialize(&argc, argv);
    std::vector<std::string> directories = usual_disk_directories();
    if (argc > 1 && argv[argc - 1][0] != '-') directories = {argv[--argc]};
    if (benchmark::ReportUnrecognizedArguments(argc, argv)) return 1;
    const auto place = choose_place(directories, 2, {128u << 20, 128u << 20, true, 0, ""});
    if (!place) {
        std::fprintf(stderr, "no directory on a disk: %s\n", place.error().message.c_str());
        return 2;
    }
    benchmark::AddCustomContext("directory", place->directory);
    benchmark::AddCustomContext(
        "file_system",
        place->file_system + (is_memory(place->file_system) ? " (memory, NOT A DISK)" : ""));
    benchmark::AddCustomContext("rocksdb", rocksdb::GetRocksVersionAsString());
    chosen_directory = place->directory;
    benchmark::RunSpecifiedBenchmarks();
    benchmark::Shutdown();
    return any_failed ? 2 : 0;
}

}  // namespace
}  // namespace cinnabar::bench

int main(int argc, char** argv) {
    return cinnabar::bench::run(argc, argv);
}

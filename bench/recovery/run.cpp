// Reopening: a process fills a log, keeps appending and is killed. Then the log is opened for
// appends. It must hold every acknowledged record, and nothing but a prefix of what was appended.
#include <algorithm>

#include "cinnabar/log.hpp"
#include "format/frame.hpp"
#include "harness/child.hpp"
#include "recovery/recovery_bench.hpp"

namespace cinnabar::bench {

namespace {

constexpr uint64_t kMebibyte = uint64_t{1} << 20;

struct WriterOrder {
    Emulate emulate = Emulate::no;
    Durability durability = Durability::forced;
    uint64_t first = 0;  // The number of the first record.
    uint64_t count = 0;  // So many are acknowledged before the kill.
};

Log open_log(const std::string& path, Emulate emulate) {
    OpenOptions options;
    options.emulate = emulate;
    return value_of(Log::open(path, options));
}

uint64_t reopen_pool_bytes(const RecoveryBenchOptions& options) {
    return options.log_bytes + options.log_bytes / 64 +
           (32 + 8 * options.round_count()) * kMebibyte;
}

// Throws unless the log holds the first records, in their order.
uint64_t count_records(Log& log) {
    Reader reader = value_of(value_of(log.stream("log")).read());
    uint64_t count = 0;
    for (; const auto record = value_of(reader.next()); ++count)
        if (const RecoveryRecord wanted = recovery_record(count);
            !std::ranges::equal(record->payload, std::as_bytes(std::span(wanted))))
            throw_error(Errc::corrupt,
                        "record " + std::to_string(count) + " differs from what was appended");
    return count;
}

Json reopen_row(Run& run, const RecoveryBenchOptions& options, const std::string& path,
                Durability durability) {
    constexpr uint64_t kFrameBytes = format::padded_bytes(sizeof(RecoveryRecord));
    constexpr uint64_t kRecordsOfLaterRounds = 10'000;
    WriterOrder order{run.environment().emulate, durability, 0, options.log_bytes / kFrameBytes};
    value_of(Log::create(path, {reopen_pool_bytes(options), kMebibyte}));
    value_of(open_log(path, order.emulate).add_stream("log", Writers::one));
    Json row = {{"what", "reopen"},
                {"durability", durability == Durability::forced ? "forced" : "lazy"},
                {"record_bytes", sizeof(RecoveryRecord)},
                {"log_bytes", order.count * kFrameBytes},
                {"rounds", options.round_count()},
                {"verified", true}};
    const auto kill_and_open = [&]() -> Sample {
        {
            const Child writer({kRecoveryWriterVerb, path});
            writer.send(order);
            writer.receive<bool>(Channel::kForEver);
        }
        const double began = now_us();
        Log log = open_log(path, order.emulate);
        const double open_ms = (now_us() - began) / 1e3;
        row["bytes_verified"] = log.report().streams.at(0).bytes_verified;
        row["bytes_flushed"] = log.report().streams.at(0).bytes_flushed;
        const uint64_t acknowledged =
            order.first + std::exchange(order.count, kRecordsOfLaterRounds);
        order.first = count_records(log);
        if (order.first < acknowledged) row["verified"] = false;
        return {open_ms, {{"recovery", static_cast<double>(log.report().recovery_ns) / 1e6}}};
    };
    const Samples samples =
        run.interleave("killing and reopening", {{"open", kill_and_open}}, {options.round_count()});
    std::filesystem::remove(path);
    row["open_ms"] = quartiles(samples.of("open"));
    row["recovery_ms"] = quartiles(samples.of("open", "recovery"));
    return row;
}

}  // namespace

RecoveryRecord recovery_record(uint64_t number) {
    RecoveryRecord words;
    for (size_t i = 0; i < words.size(); ++i) words[i] = number * 0x9E3779B97F4A7C15 + i;
    return words;
}

int recovery_writer_main(int argc, char** argv) {
    constexpr uint64_t kRecordsAfterwards = 4096;
    return run_as_child([&] {
        const Channel benchmark;
        const auto order = benchmark.receive<WriterOrder>();
        Log log = open_log(argv[argc - 1], order.emulate);
        Stream stream = value_of(log.stream("log"));
        for (uint64_t i = 0; i < order.count + kRecordsAfterwards; ++i) {
            if (i == order.count) benchmark.send(true);
            const RecoveryRecord record = recovery_record(order.first + i);
            value_of(
                stream.append(std::as_bytes(std::span(record)), {.durability = order.durability}));
        }
        for (;;) ::pause();
    });
}

Report measure_recovery(Run& run, RecoveryBenchOptions options) {
    if (options.scan_bytes == 0) options.scan_bytes = (options.quick ? 64 : 256) * kMebibyte;
    if (options.log_bytes == 0) options.log_bytes = (options.quick ? 128 : 1024) * kMebibyte;
    if (options.rounds > 100) throw_error(Errc::invalid_argument, "the maximum is 100 rounds");
    for (const uint64_t bytes : {options.scan_bytes, options.log_bytes})
        if (bytes < kMebibyte || bytes > 2048 * kMebibyte)
            throw_error(Errc::invalid_argument, "the log size must be between 1 MiB and 2 GiB");
    const Scratch scratch(
        usual_directories(options.directory), 1,
        std::max(scan_pool_bytes(options.scan_bytes), reopen_pool_bytes(options)));
    run.expect_comparisons(4);
    Json rows = measure_scans(run, options, scratch);
    for (const Durability durability : {Durability::forced, Durability::lazy})
        rows.push_back(reopen_row(run, options, scratch / "reopen", durability));
    const bool is_verified =
        std::ranges::all_of(rows, [](const Json& row) { return row["verified"] == true; });
    return run.report({{"environment", {{"quick", options.quick}}}, {"results", rows}},
                      "A scan that verifies records of 256 B, with all pages present\n" +
                          table(rows, {{"threads", "threads"},
                                       {"GB/s", "scan_gb_per_s", as_spread},
                                       {"a bare read", "read_gb_per_s", as_spread},
                                       {"times its speed", "ratio_to_read", as_spread},
                                       {"verified", "verified"}}) +
                          "\nOpening for appends after SIGKILL\n" +
                          table(rows, {{"appends", "durability"},
                                       {"bytes", "log_bytes"},
                                       {"ms", "open_ms", as_spread},
                                       {"of which recovery", "recovery_ms", as_spread},
                                       {"bytes read", "bytes_verified"},
                                       {"flushed", "bytes_flushed"},
                                       {"verified", "verified"}}),
                      is_verified ? "" : "the recovered data differs from what was written");
}

}  // namespace cinnabar::bench

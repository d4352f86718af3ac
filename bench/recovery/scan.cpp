#include "log/recovery/scan.hpp"

#include <algorithm>
#include <atomic>
#include <bit>
#include <cstring>
#include <numeric>
#include <thread>

#include "cinnabar/log.hpp"
#include "format/frame.hpp"
#include "pool/pool.hpp"
#include "recovery/recovery_bench.hpp"

namespace cinnabar::bench {

namespace {

// Each stream has one segment.
unsigned stream_count() {
    return std::min(cores_allowed(), 2U);
}
uint64_t segment_bytes_for(uint64_t scan_bytes) {
    return std::bit_floor(scan_bytes / stream_count());
}

ParallelFor by_threads(unsigned threads) {
    return [threads](size_t count, const std::function<void(size_t)>& piece) {
        std::atomic<size_t> next{0};
        const auto work = [&] {
            for (size_t i = next++; i < count; i = next++) piece(i);
        };
        std::vector<std::jthread> others;
        for (unsigned t = 1; t < std::min<size_t>(threads, count); ++t) others.emplace_back(work);
        work();
    };
}

// Reads every word once, and does as little with it as possible.
uint64_t read_and_sum(Bytes bytes) {
    std::array<uint64_t, 8> sums = {}, line = {};
    for (size_t at = 0; at + sizeof line <= bytes.size(); at += sizeof line) {
        std::memcpy(line.data(), &bytes[at], sizeof line);
        for (size_t i = 0; i < sums.size(); ++i) sums[i] += line[i];
    }
    return std::accumulate(sums.begin(), sums.end(), uint64_t{0});
}

// Returns the number of frames. Beside its records, a stream has a link and the clean close.
uint64_t fill_for_scan(Run& run, const RecoveryBenchOptions& options, const Scratch& scratch) {
    const uint64_t segment_bytes = segment_bytes_for(options.scan_bytes);
    value_of(Log::create(scratch / "scan", {scan_pool_bytes(options.scan_bytes), segment_bytes}));
    OpenOptions opening;
    opening.emulate = scratch.emulate(options.emulate);
    opening.spare_segments = 0;  // Recovery would search these too.
    Log log = value_of(Log::open(scratch / "scan", opening));
    run.environment().note_medium(scratch, log.medium());
    const uint64_t records = (format::frame_space(segment_bytes) - 2 * format::kLineBytes) /
                             format::padded_bytes(sizeof(RecoveryRecord));
    for (unsigned i = 0; i < stream_count(); ++i) {
        Stream stream = value_of(log.add_stream("scan-" + std::to_string(i), Writers::one));
        for (uint64_t number = 0; number < records; ++number) {
            throw_if_stopped();
            const RecoveryRecord record = recovery_record(number);
            value_of(
                stream.append(std::as_bytes(std::span(record)), {.durability = Durability::lazy}));
        }
    }
    value_of(log.close());
    return stream_count() * (records + 2);
}

Json scan_row(Run& run, uint32_t rounds, const pool::Space& space, unsigned threads,
              uint64_t frames) {
    const ParallelFor parallel_for = by_threads(threads);
    std::vector<Bytes> written;
    std::vector<uint64_t> sums;
    uint64_t bytes = 0;
    for (const log::ResolvedStream& stream : log::scan_pool(space, parallel_for).streams) {
        written.emplace_back(space.segments[stream.segments.at(0).segment] + format::kFramesOffset,
                             stream.end - stream.verified_from);
        sums.push_back(read_and_sum(written.back()));
        bytes += written.back().size();
    }
    std::atomic<bool> is_right = true;
    const auto gb_per_s = [&](const auto& work) {
        return static_cast<double>(bytes) / time_us(work) / 1e3;
    };
    const auto scan = [&] {
        const log::PoolScan found = log::scan_pool(space, parallel_for);
        uint64_t verified = 0;
        for (const log::ResolvedStream& stream : found.streams) verified += stream.frames_verified;
        if (!found.damage.empty() || verified != frames) is_right = false;
    };
    const auto read = [&] {
        parallel_for(written.size(), [&](size_t i) {
            if (read_and_sum(written[i]) != sums[i]) is_right = false;
        });
    };
    const Samples samples = run.interleave(
        "scanning",
        {{"scan", [&] { return gb_per_s(scan); }}, {"read", [&] { return gb_per_s(read); }}},
        {rounds});
    return {{"what", "scan"},
            {"threads", threads},
            {"record_bytes", sizeof(RecoveryRecord)},
            {"bytes", bytes},
            {"frames", frames},
            {"rounds", rounds},
            {"scan_gb_per_s", quartiles(samples.of("scan"))},
            {"read_gb_per_s", quartiles(samples.of("read"))},
            {"ratio_to_read", samples.ratio("scan", "read")},
            {"verified", is_right.load()}};
}

}  // namespace

uint64_t scan_pool_bytes(uint64_t scan_bytes) {
    return std::max<uint64_t>(stream_count() + 2, pool::kSegmentsMin) *
               segment_bytes_for(scan_bytes) +
           (16 << 20);
}

Json measure_scans(Run& run, const RecoveryBenchOptions& options, const Scratch& scratch) {
    const uint64_t frames = fill_for_scan(run, options, scratch);
    auto pool =
        value_of(pool::Pool::open(scratch / "scan", {.emulate = run.environment().emulate}));
    Json rows;
    for (unsigned threads = 1; threads <= stream_count(); ++threads)
        rows.push_back(scan_row(run, options.round_count(), pool.space(), threads, frames));
    value_of(pool.close());
    std::filesystem::remove(scratch / "scan");
    return rows;
}

}  // namespace cinnabar::bench

// cinnabar_raft_bench [DISK_FOLDER] [--json]: what the Raft log store costs without an engine.
#include <malloc.h>

#include <numeric>
#include <random>

#include "cinnabar/raft.hpp"
#include "harness/program.hpp"

namespace cinnabar::bench {

namespace {

constexpr uint64_t kEntryBytes = 256, kGroupsInBatch = 1000, kPoolBytes = uint64_t{64} << 20;

// Appends an entry to each of these groups, and compacts those that have `entries_max` then.
void append_to(RaftLog& raft, std::span<const uint64_t> groups, uint64_t entries_max = UINT64_MAX) {
    static const std::string data(kEntryBytes, 'x');
    std::vector<RaftChange> batch;
    for (const uint64_t id : groups) {
        const RaftGroup group = value_of(raft.group(id));
        batch.push_back(RaftChange::append(id, group.last_index + 1, 1, data));
        if (group.last_index + 2 - group.first_index >= entries_max)
            batch.push_back(RaftChange::compact_to(id, group.last_index));
    }
    value_of(raft.write(batch));
    throw_if_stopped();
}

std::vector<uint64_t> first_groups(uint64_t count) {
    std::vector<uint64_t> groups(count);
    std::iota(groups.begin(), groups.end(), 0);
    return groups;
}

// The log counts the syncs that prepare and release segments apart.
Json wide_batches(const Scratch& scratch) {
    constexpr int kBatches = 1000;
    RaftLog raft = value_of(RaftLog::open(scratch / "wide"));
    for (int i = 0; i < kBatches; ++i) append_to(raft, first_groups(kGroupsInBatch), 16);
    const Counters counters = raft.counters();
    return {{"syncs_per_batch", static_cast<double>(counters.fences) / kBatches},
            {"maintenance_syncs_per_batch",
             static_cast<double>(counters.maintenance_fences) / kBatches}};
}

// A tenth of the groups keeps 8 entries and is never written again. The pool cannot grow.
Json idle_groups(const Scratch& scratch) {
    RaftLog raft =
        value_of(RaftLog::open(scratch / "idle", {.create = {.pool_bytes = kPoolBytes}}));
    std::vector<uint64_t> groups = first_groups(10'000);
    const std::span<uint64_t> idle = std::span(groups).first(1000);
    const std::span<uint64_t> busy = std::span(groups).subspan(idle.size());
    std::mt19937_64 random(1);  // NOLINT(cert-msc32-c,cert-msc51-cpp)
    uint64_t bytes = 0;
    for (int i = 0; i < 8; ++i, bytes += idle.size() * kEntryBytes) append_to(raft, idle);
    while (bytes < 10 * kPoolBytes) {
        std::ranges::shuffle(busy, random);
        for (size_t at = 0; at < busy.size(); at += 100, bytes += 100 * kEntryBytes)
            append_to(raft, busy.subspan(at, 100), 8);
    }
    const Counters counters = raft.counters();
    return {
        {"bytes_per_entry_byte", static_cast<double>(counters.bytes + counters.maintenance_bytes) /
                                     static_cast<double>(bytes)}};
}

double heap_bytes() {
    const struct mallinfo2 heap = ::mallinfo2();
    return static_cast<double>(heap.uordblks + heap.hblkhd);
}

// The pool's pages are in the page cache.
Json opening(Run& run, const Scratch& scratch) {
    constexpr uint64_t kEntries = 1'000'000;
    const std::string path = scratch / "million";
    {
        RaftLog raft = value_of(RaftLog::open(path));
        for (uint64_t i = 0; i < kEntries / kGroupsInBatch; ++i)
            append_to(raft, first_groups(kGroupsInBatch));
    }
    const auto open = [&] {
        const double began_us = now_us(), before = heap_bytes();
        Log log = value_of(Log::open(path));
        const double of_pool = heap_bytes() - before;
        const RaftLog raft = value_of(RaftLog::open(std::move(log)));
        return Sample((now_us() - began_us) / 1e6,
                      {{"index", (heap_bytes() - before - of_pool) / kEntries}, {"pool", of_pool}});
    };
    const Samples samples = run.interleave("opening", {{"open", open}}, {7});
    return {{"open_s", median(samples.of("open"))},
            {"index_bytes_per_entry", median(samples.of("open", "index"))},
            {"pool_heap_bytes", median(samples.of("open", "pool"))}};
}

Report measure_store(Run& run, const std::vector<std::string>& words) {
    const Scratch scratch(usual_disk_directories(words[0]), 1, uint64_t{1} << 30);
    run.environment().note_emulated_or_disk(scratch, true);
    Json rows = Json::array();
    for (const Json& figures : {wide_batches(scratch), idle_groups(scratch), opening(run, scratch)})
        for (const auto& [name, value] : figures.items())
            rows.push_back({{"case", name}, {"value", value}});
    return run.report({{"results", rows}}, table(rows, {{"case", "case"}, {"value", "value"}}));
}

}  // namespace

}  // namespace cinnabar::bench

int main(int argc, char** argv) {  // NOLINT(bugprone-exception-escape)
    return cinnabar::bench::run_program(argc, argv, {""}, cinnabar::bench::measure_store);
}

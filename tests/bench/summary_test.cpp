// The one-screen summary, from reports with made-up numbers.
#include <gtest/gtest.h>

#include <algorithm>
#include <sstream>

#include "force/findings.hpp"
#include "force/plan.hpp"

namespace cinnabar::bench {
namespace {

// Returns a report with every row of the plan. A record takes each thread 120 ns in memory and
// 100 us on the disk.
ForceBenchReport planned_report(const ForceBenchOptions& options, unsigned cores = 2) {
    ForceBenchReport report;
    Environment& e = report.environment;
    e.medium = {"/dev/shm", "tmpfs", 0, 0, ""};
    e.disk = {"/var/tmp", "ext4", 0, 0, ""};
    e.floor.emulated = true;
    e.emulate = Emulate::cache_line;
    e.checksum_path = "some_path";
    const Plan plan = make_plan(options, cores).value();
    for (const Cell& cell : plan.cells) {
        for (const std::string& engine : plan.engines) {
            if (!plan.measures(engine, cell)) continue;
            Row& row = report.rows.emplace_back();
            row.engine = engine;
            row.cell = cell;
            row.record_ns_mean = engine_named(engine).on_disk ? 100'000 : 120;
            row.records_per_s = 1e9 * cell.threads / row.record_ns_mean;
            row.work.forces = row.work.records = 64;
            row.work.fences = std::max(1u, 64 / cell.threads);
            row.work.kernel_bytes = 64 * 4096;
            row.ratio_to_floor = {1, 1.25, 2};
            row.ratio_to_fdatasync = {1, 1.5, 2};
            row.verified = true;
        }
    }
    return report;
}

// A sentence may continue in an indented line.
void expect_part(std::string text, const std::string& part) {
    for (size_t at = 0; (at = text.find("\n  ", at)) != text.npos;) text.replace(at, 3, " ");
    EXPECT_NE(text.find(part), std::string::npos) << part << " is not in\n" << text;
}

TEST(Summary, FitsOneScreen) {
    ForceBenchOptions quick, asked;
    quick.quick = true;
    asked.threads = {1, 2, 3, 4, 5, 6, 7, 8, 9};
    asked.records_per_force = {8, 32};
    for (const ForceBenchOptions& options : {ForceBenchOptions{}, quick, asked}) {
        for (const unsigned cores : {1u, 2u, 64u}) {
            const std::string text = summary_of(planned_report(options, cores));
            EXPECT_LE(std::ranges::count(text, '\n'), 48) << text;
            std::istringstream lines(text);
            for (std::string line; std::getline(lines, line);) EXPECT_LE(line.size(), 80u) << line;
        }
    }
}

TEST(Summary, ComputesItsSentencesFromTheRows) {
    const std::string text = summary_of(planned_report({}));
    expect_part(text, "a forced record of 256 B takes 120 ns (1.25 times the floor).");
    expect_part(text, "On the disk, a forced record of 256 B takes 100 us (1.50 times fdatasync)");
    expect_part(text, "A force writes 4.0 KiB.");
    expect_part(text, "In a batch of 128, a record takes 120 ns");
    expect_part(text,
                "32 threads, one stream: 320000 records/s, 32.0x one thread, 32.0 records/sync");
    expect_part(text, "checksum path: some_path");
}

TEST(Summary, NamesEachMediumHonestly) {
    ForceBenchReport report = planned_report({});
    expect_part(summary_of(report), "tmpfs at /dev/shm, EMULATED");
    report.environment.modelled.fence_ns = 300;
    expect_part(summary_of(report), "MODELLED latency: 300 ns");
    report.environment.disk->file_system = "tmpfs";
    expect_part(summary_of(report), "NOT A DISK");
    report.environment.emulate = Emulate::no;
    expect_part(summary_of(report), "NOT DURABLE");
    EXPECT_EQ(summary_of(report).find("1.25"), std::string::npos) << "a ratio to such a floor";
}

TEST(Summary, WarnsOfANoisyRun) {
    ForceBenchReport report = planned_report({});
    report.noise = {0.98, 1, 1.02};
    EXPECT_EQ(summary_of(report).find("NOISY"), std::string::npos);
    report.noise = {1, 1, 1.5};
    expect_part(summary_of(report), "NOISY run: the floor's quartiles differ by 50%");
}

TEST(Summary, WarnsOfADiskWhoseSpeedChanges) {
    ForceBenchReport report = planned_report({});
    for (Row& row : report.rows) {
        row.round_record_ns = {100, 100, 110};
        row.record_ns_mean = 100;
    }
    EXPECT_EQ(summary_of(report).find("NOISY disk"), std::string::npos);
    ForceBenchReport throttled = report;
    for (Row& row : throttled.rows) row.record_ns_mean = row.cell.threads == 1 ? 3000 : 100;
    expect_part(summary_of(throttled), "NOISY disk");
    for (Row& row : report.rows) row.round_record_ns = {100, 100, 3000, 3000};
    expect_part(summary_of(report), "NOISY disk");
}

TEST(Summary, ShowsTroubleInRowsOutsideItsTables) {
    ForceBenchReport report = planned_report({});
    for (Row& row : report.rows) {
        if (row.engine != "msync") continue;
        if (row.cell == Cell{8}) row.error = Error{Errc::io, "it broke", {}, {}};
        if (row.cell == Cell{8} || row.cell == Cell{16}) row.verified = false;
    }
    report.skipped = {{"io_uring", "the kernel forbids it", {}}};
    const std::string text = summary_of(report);
    expect_part(text, "FAILED: msync, 8 B");
    expect_part(text, "NOT VERIFIED: msync, 16 B");
    expect_part(text, "Skipped: io_uring: the kernel forbids it");
}

TEST(Summary, QuotesNoRowThatDidNotVerify) {
    ForceBenchReport report = planned_report({});
    for (Row& row : report.rows) row.verified = false;
    EXPECT_TRUE(findings(report).empty());
    report.rows.clear();
    expect_part(summary_of(report), "checksum path: ");
}

}  // namespace
}  // namespace cinnabar::bench

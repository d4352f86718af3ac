// A whole run of the recovery benchmark, small.
#include <gtest/gtest.h>
#include <unistd.h>

#include <filesystem>
#include <nlohmann/json.hpp>

#include "recovery/recovery_bench.hpp"
#include "silent.hpp"

namespace cinnabar::bench {
namespace {

class Recovery : public testing::Test {
  protected:
    void SetUp() override {
        directory_ = testing::TempDir() + "cinnabar-recovery-" + std::to_string(::getpid());
        std::filesystem::create_directory(directory_);
        options_.directory = directory_;
        options_.emulate = Emulate::cache_line;
        options_.scan_bytes = options_.log_bytes = 4u << 20;
        options_.rounds = 2;
    }
    void TearDown() override {
        EXPECT_TRUE(std::filesystem::is_empty(directory_)) << "files were left behind";
        std::filesystem::remove_all(directory_);
    }
    Result<Report> run() {
        Silent progress;
        return run_benchmark(progress,
                             [&](bench::Run& run) { return measure_recovery(run, options_); });
    }

    std::string directory_;
    RecoveryBenchOptions options_;
};

TEST_F(Recovery, EveryRowIsMeasuredAndVerified) {
    const auto report = run();
    ASSERT_TRUE(report) << report.error().message;
    EXPECT_EQ(report->failure, "");
    const Json& json = report->json;
    EXPECT_EQ(json.at("schema"), 1);
    EXPECT_EQ(json.at("environment").at("medium").at("domain"), "cache_line");
    EXPECT_EQ(json.at("environment").at("medium").at("emulated"), true);
    ASSERT_EQ(json.at("results").size(), std::min(cores_allowed(), 2U) + 2);
    for (const Json& row : json.at("results")) {
        EXPECT_EQ(row.at("verified"), true);
        EXPECT_EQ(row.at("rounds"), 2);
        if (row.at("what") == "reopen") {
            EXPECT_GT(row.at("open_ms").at("median"), row.at("recovery_ms").at("median"));
            continue;
        }
        EXPECT_GT(row.at("scan_gb_per_s").at("median"), 0);
        EXPECT_GT(row.at("ratio_to_read").at("median"), 0);
        EXPECT_GT(row.at("bytes"), 3u << 20);
        EXPECT_LE(row.at("bytes"), 4u << 20);
    }
    EXPECT_NE(report->text.find("EMULATED"), std::string::npos);
    EXPECT_NE(report->text.find("a bare read"), std::string::npos);
}

TEST_F(Recovery, ImpossibleOptionsAreRefused) {
    options_.log_bytes = 1;
    const auto report = run();
    ASSERT_FALSE(report);
    EXPECT_EQ(report.error().code, Errc::invalid_argument);
}

}  // namespace
}  // namespace cinnabar::bench

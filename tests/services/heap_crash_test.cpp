// Power fails at every point while a heap splits and joins blocks, and while regions grow. Each
// mutant omits the sync after one step of the growth in engine/services/memory/regions.hpp.
#include "disk_path.hpp"
#include "files_fixture.hpp"
#include "heap_fixture.hpp"
#include "memory_fixture.hpp"
#include "services/crash_budget.hpp"

namespace cinnabar::services_test {
namespace {

class HeapCrash : public testing::TestWithParam<const char*> {
  protected:
    static constexpr size_t kSlots = 12;
    static constexpr uint64_t kSmallBytes = 8192, kGrownBytes = 20'000;

    void SetUp() override {
        ASSERT_NE(::mkdtemp(folder_.data()), nullptr);
        must(Log::create(folder_ + "/pool", {.pool_bytes = 8 << 20, .segment_bytes = 256 << 10}));
        const uint64_t seed = number_from("CINNABAR_SEED", 1);
        std::printf("CINNABAR_SEED=%lu\n", seed);
        random_.seed(seed);
    }
    void TearDown() override { fs::remove_all(folder_); }

    static MemoryOptions with_size(const fs::path& folder, uint64_t bytes) {
        return two_regions(folder, std::string_view(GetParam()).starts_with("in_place"), bytes);
    }
    // Returns the table after the commit.
    std::string churn(OpenHeap& open, size_t steps, crash::History* history = nullptr) {
        require_disk_path();
        std::string text;
        size_t operation = 0;
        open.commit_on_table(kSlots, [&](BlockTable& table) {
            table.churn(random_, steps, 150);
            text = table.text();
            if (history != nullptr) operation = history->begin(text);
        });
        if (history != nullptr) history->acknowledge(operation);
        return text;
    }
    // Returns the table, and throws unless all of the heap's space can be used again.
    static std::string recover_heap(const fs::path& folder, uint64_t bytes) {
        OpenHeap open(folder, with_size(folder, bytes));
        require_disk_path();
        if (!is_zero(open.memory.region().subspan(kSmallBytes)) || !is_zero(open.memory.region(1)))
            return "there are bytes that no transaction has stored";
        std::string text;
        open.commit_on_table(kSlots, [&](BlockTable& table) {
            text = table.text();
            table.free_all();
        });
        open.commit_on_table(kSlots, [](BlockTable& table) { table.allocate_the_rest(); });
        return text;
    }
    static bool refuses_older_pool(const fs::path& folder) {
        RecoverableMemory memory("heap", with_size(folder, kGrownBytes));
        return code_of(Node::open(folder / "older", {.services = {&memory}})) == Errc::wrong_layout;
    }

    crash::Report search(crash::Test test, const std::string& at_start, uint64_t images = 3) const {
        test.check = crash::equal_to_a_run([&](auto operations) -> std::string {
            return operations.empty() ? at_start : operations.back().what;
        });
        return must(crash::run_directory(folder_, test, crash_budget(images)));
    }

    // The log has commits that no checkpoint covers. Only the trailers are too new for `older`.
    crash::Report search_growth(int step_without_sync) {
        std::string at_start;
        {
            OpenHeap open(folder_, with_size(folder_, kSmallBytes));
            churn(open, 8);
            fs::copy_file(folder_ + "/pool", folder_ + "/older");
            at_start = churn(open, 8);
        }
        (void)OpenHeap(folder_, with_size(folder_, kSmallBytes));
        const auto workload = [&](crash::History& history) {
            int step = 0;
            skips_fdatasync = [&](const fs::path& path) {
                return path.filename() == "first" && ++step == step_without_sync;
            };
            OpenHeap open(folder_, with_size(folder_, kGrownBytes));
            churn(open, 2, &history);
        };
        const auto recover = [](const std::string& copy) {
            return refuses_older_pool(copy) ? recover_heap(copy, kGrownBytes)
                                            : "an older pool is not refused";
        };
        return search({.workload = workload, .recover_file = recover}, at_start, 8);
    }

    const DiskPath disk_path_;
    std::string folder_ = "/dev/shm/cinnabar-test.XXXXXX";
    std::mt19937_64 random_;
};
class GrowthMutant : public HeapCrash {};

std::string name_of_case(const testing::TestParamInfo<const char*>& variant) {
    return variant.param;
}
INSTANTIATE_TEST_SUITE_P(Services, HeapCrash, testing::Values("redo", "in_place"), name_of_case);
INSTANTIATE_TEST_SUITE_P(Services, GrowthMutant,
                         testing::Values("step_2", "step_3", "step_4", "step_5"), name_of_case);

TEST_P(HeapCrash, LeavesTheBlocksOfSomeCommitAndLosesNoSpace) {
    std::string at_start;
    {
        OpenHeap open(folder_, with_size(folder_, kSmallBytes));
        for (int round = 0; round < 4; ++round) at_start = churn(open, 8);
    }
    const auto workload = [&](crash::History& history) {
        OpenHeap open(folder_, with_size(folder_, kSmallBytes));
        churn(open, 3, &history);
        must(open.memory.truncate());
        churn(open, 3, &history);
    };
    const crash::Report report = search(
        {.workload = workload,
         .recover_file = [](const std::string& copy) { return recover_heap(copy, kSmallBytes); }},
        at_start);
    EXPECT_TRUE(report.clean() && report.workload_end.empty()) << report.text();
}

TEST_P(HeapCrash, DuringAGrowthLeavesRegionsThatOpenWhole) {
    const crash::Report report = search_growth(0);
    EXPECT_TRUE(report.clean() && report.workload_end.empty()) << report.text();
}

TEST_P(GrowthMutant, IsFound) {
    const crash::Report report = search_growth(std::string_view(GetParam()).back() - '0');
    EXPECT_TRUE(!report.clean() && report.workload_end.empty()) << report.text();
}

}  // namespace
}  // namespace cinnabar::services_test

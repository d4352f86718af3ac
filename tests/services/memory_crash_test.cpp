// Power fails at every point of commits, an abort and a truncation of RecoverableMemory. Each
// mutant skips the syncs of one ordering rule of engine/services/memory_core.hpp.
#include "cinnabar/crash_directory.hpp"
#include "files_fixture.hpp"
#include "memory_fixture.hpp"

namespace {
bool skips_log_force = false, skips_region_flush = false;
}

// NOLINTBEGIN(bugprone-reserved-identifier,readability-identifier-naming)
extern "C" {
int __real_msync(void* address, size_t bytes, int flags);
int __real_pmem_msync(const void* address, size_t bytes);

int __wrap_msync(void* address, size_t bytes, int flags) {
    return skips_log_force ? 0 : __real_msync(address, bytes, flags);
}
int __wrap_pmem_msync(const void* address, size_t bytes) {
    return skips_region_flush ? 0 : __real_pmem_msync(address, bytes);
}
}
// NOLINTEND(bugprone-reserved-identifier,readability-identifier-naming)

namespace cinnabar::services_test {
namespace {

struct OpenMemory {
    OpenMemory(const fs::path& folder, bool in_place)
        : memory("memory", two_regions(folder, in_place)),
          node(must(Node::open(folder / "pool", {.services = {&memory}}))) {}
    RecoverableMemory memory;
    std::unique_ptr<Node> node;
};

// Each operation is named after the text that it leaves.
void run_transactions(OpenMemory& open, const std::string& variant, crash::History& history) {
    const auto edit = [&](const Tid& tid, const char* text) {
        skips_log_force = variant == "in_place_rule_3";
        skips_region_flush = variant == "in_place_rule_4";
        edit_both(open.memory, tid, 0, text);
        skips_log_force = skips_region_flush = false;
    };
    const auto commit = [&](const char* text, const char* result) {
        const size_t operation = history.begin(result);
        Transaction transaction = open.node->begin();
        edit(transaction.tid(), text);
        must(transaction.commit());
        history.acknowledge(operation);
    };
    commit("1111", "1111");
    Transaction aborted = open.node->begin();
    edit(aborted.tid(), "xxxx");
    skips_fsync = [&](const fs::path&) { return variant == "redo_rule_1"; };
    must(open.memory.truncate());
    aborted.abort();
    history.begin("2221");
    must(open.memory.commit_lazily(
        *open.node, [&](MemoryEdit& lazy) { return store_in_both(open.memory, lazy, 0, "222"); }));
    commit("3", "3221");
}

class MemoryCrash : public testing::TestWithParam<const char*> {
  protected:
    void SetUp() override { ASSERT_NE(::mkdtemp(folder_.data()), nullptr); }
    void TearDown() override { fs::remove_all(folder_); }

    crash::Report search(std::chrono::seconds time) const {
        const std::string variant = GetParam();
        const bool in_place = variant.starts_with("in_place");
        must(Log::create(folder_ + "/pool", {.pool_bytes = 8 << 20, .segment_bytes = 256 << 10}));
        const crash::Test test{
            .workload =
                [&](crash::History& history) {
                    OpenMemory open(folder_, in_place);
                    (void)must(open.memory.edit(open.node->begin().tid()));
                    run_transactions(open, variant, history);
                },
            .recover_file =
                [&](const std::string& copy) { return text_in(OpenMemory(copy, in_place).memory); },
            .check = crash::equal_to_a_run([](auto operations) -> std::string {
                return operations.empty() ? "...." : operations.back().what;
            })};
        return must(crash::run_directory(
            folder_, test,
            {.search_time_max = time,
             .search = {.violations_max = 1, .reduction_images_max = 0, .fixes_max = 0}}));
    }

    std::string folder_ = "/dev/shm/cinnabar-test.XXXXXX";
};
class MemoryMutant : public MemoryCrash {};

std::string name_of_variant(const testing::TestParamInfo<const char*>& variant) {
    return variant.param;
}
INSTANTIATE_TEST_SUITE_P(Services, MemoryCrash, testing::Values("redo", "in_place"),
                         name_of_variant);
INSTANTIATE_TEST_SUITE_P(Services, MemoryMutant,
                         testing::Values("redo_rule_1", "in_place_rule_3", "in_place_rule_4"),
                         name_of_variant);

TEST_P(MemoryCrash, LeavesTheStateAfterSomeCommit) {
    const bool is_full = std::getenv("CINNABAR_TEST_FULL") != nullptr;
    const crash::Report report = search(std::chrono::seconds(is_full ? 45 : 2));
    EXPECT_TRUE(report.clean() && report.workload_end.empty()) << report.text();
}

TEST_P(MemoryMutant, IsFound) {
    const crash::Report report = search(std::chrono::seconds(120));
    EXPECT_TRUE(!report.clean() && report.workload_end.empty()) << report.text();
}

}  // namespace
}  // namespace cinnabar::services_test

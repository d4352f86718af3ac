// Power fails at every point of a commit of TransactionalFiles. Each mutant skips the syncs of one
// ordering rule of engine/services/files/staging.hpp, and the search must find it.
#include "disk_path.hpp"
#include "files_fixture.hpp"
#include "services/crash_budget.hpp"

namespace cinnabar::services_test {
namespace {

constexpr const char* kBefore = "gone/ gone/saved=1 moved/ moved/dropped=2 moved/stays=3 x=4 y=5";
constexpr const char* kAfter = "gone=new there/ there/saved=1 there/stays=3 x=5 y=4";

struct OpenFolder {
    explicit OpenFolder(const fs::path& top)
        : files("files", top / "files"),
          node(must(Node::open(top / "pool", {.services = {&files}}))) {
        require_disk_path();
    }
    TransactionalFiles files;
    std::unique_ptr<Node> node;
};

void change_everything(const fs::path& top, crash::History& history) {
    OpenFolder open(top);
    const size_t operation = history.begin("commit");
    Transaction transaction = open.node->begin();
    const Tid tid = transaction.tid();
    must(open.files.rename(tid, "x", "spare"));
    must(open.files.rename(tid, "y", "x"));
    must(open.files.rename(tid, "spare", "y"));
    must(open.files.rename(tid, "moved", "there"));
    must(open.files.remove(tid, "there/dropped"));
    must(open.files.rename(tid, "gone/saved", "there/saved"));
    must(open.files.remove(tid, "gone"));
    must(open.files.write(tid, "gone", "new"));
    must(transaction.commit());
    history.acknowledge(operation);
}

// Names the rule for which the commit of change_everything() syncs `synced` now.
std::string rule_of(const fs::path& root, const fs::path& synced) {
    const fs::path area = root / TransactionalFiles::kStagingName;
    if (!synced.native().starts_with(root.native()) || fs::is_empty(area)) return "";
    const fs::path staging = *fs::directory_iterator(area);
    if (!fs::exists(staging / "begun")) {
        if (synced == area || synced == staging) return synced == area ? "1_area" : "1_names";
        return synced.filename() == "plan" ? "1_plan" : "1_content";
    }
    if (!fs::exists(staging / "plan")) return "5";
    if (fs::exists(staging / "detached")) return fs::exists(staging / "1") ? "3_sign" : "4";
    if (fs::exists(root / "gone")) return "2_remove";
    return fs::exists(root / "moved") ? "2_move" : "3_phase";
}

class FilesCrash : public testing::TestWithParam<const char*> {
  protected:
    void SetUp() override {
        std::string name = "/dev/shm/cinnabar-test.XXXXXX";
        ASSERT_NE(::mkdtemp(name.data()), nullptr);
        top_ = fs::canonical(name);
    }
    void TearDown() override { fs::remove_all(top_); }

    crash::Report search(crash::FailingCalls failing = {}) const {
        const fs::path root = top_ / "files";
        int content = 0;
        for (const char* path : {"gone/saved", "moved/dropped", "moved/stays", "x", "y"})
            put_file(root / path, std::to_string(++content));
        must(Log::create(top_ / "pool", {.pool_bytes = 8 << 20, .segment_bytes = 256 << 10}));
        const crash::Test test{.workload =
                                   [&](crash::History& history) {
                                       skips_fsync = [&](const fs::path& path) {
                                           return rule_of(root, path) == GetParam();
                                       };
                                       change_everything(top_, history);
                                   },
                               .recover_file =
                                   [](const std::string& copy) {
                                       const OpenFolder recovered(copy);
                                       return listing_of(copy + "/files");
                                   },
                               .check = crash::equal_to_a_run([](auto commits) -> std::string {
                                   return commits.empty() ? kBefore : kAfter;
                               })};
        return must(crash::run_directory(top_, test, crash_budget(8, failing)));
    }

    const DiskPath disk_path_;
    fs::path top_;
};
class FilesMutant : public FilesCrash {};

std::string name_of_rule(const testing::TestParamInfo<const char*>& rule) {
    return rule.param;
}
INSTANTIATE_TEST_SUITE_P(Services, FilesCrash, testing::Values("every_sync"), name_of_rule);
INSTANTIATE_TEST_SUITE_P(Services, FilesMutant,
                         testing::Values("1_area", "1_names", "1_plan", "1_content", "2_remove",
                                         "2_move", "3_phase", "3_sign", "4", "5"),
                         name_of_rule);

TEST_P(FilesCrash, LeavesAllChangesOrNone) {
    const crash::Report report = search({true, true, true, is_full_suite() ? 50U : 4U});
    EXPECT_GE(report.failing_runs, 4U);
    EXPECT_TRUE(report.clean() && report.workload_end.empty()) << report.text();
}

TEST_P(FilesMutant, IsFound) {
    const crash::Report report = search();
    EXPECT_TRUE(!report.clean() && report.workload_end.empty()) << report.text();
}

}  // namespace
}  // namespace cinnabar::services_test

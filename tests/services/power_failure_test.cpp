// Power fails at every point while two stores commit together and write checkpoints.
#include "disk_path.hpp"
#include "fixture.hpp"
#include "full_suite.hpp"
#include "services/crash_budget.hpp"

namespace cinnabar::services_test {
namespace {

// The value is so long that the second checkpoint is stored beside the log.
std::string value_after(size_t commits) {
    return std::string(commits * 1000, 'x');
}

struct TwoStores {
    explicit TwoStores(const std::string& folder)
        : node(must(Node::open(folder + "/pool", {.services = {&left, &right}}))) {
        require_disk_path();
    }

    std::string digest() {
        return std::to_string(left.data["key"].size()) + " " +
               std::to_string(right.data["key"].size());
    }

    Store left{"left"}, right{"right"};
    std::unique_ptr<Node> node;
};

class PowerFailure : public log_test::LogTest {};
INSTANTIATE_TEST_SUITE_P(Services, PowerFailure, testing::Values(log_test::kPage),
                         log_test::medium_name);

TEST_P(PowerFailure, LeavesEveryAcknowledgedCommitInBothStores) {
    create(8 << 10);
    const auto workload = [&](crash::History& history) {
        TwoStores stores(folder_);
        for (size_t commit = 1; commit <= 3; ++commit) {
            const size_t operation = history.begin("put");
            Transaction transaction = stores.node->begin();
            must(stores.left.put(transaction.tid(), "key", value_after(commit)));
            if (commit != 2) must(stores.left.write_checkpoint());
            must(stores.right.put(transaction.tid(), "key", value_after(commit)));
            must(transaction.commit());
            history.acknowledge(operation);
        }
    };
    const auto model = [](std::span<const crash::History::Operation> commits) {
        const std::string length = std::to_string(value_after(commits.size()).size());
        return length + " " + length;
    };
    const crash::Report report = must(crash::run_directory(
        folder_,
        {.workload = workload,
         .recover_file = [](const std::string& copy) { return TwoStores(copy).digest(); },
         .check = crash::equal_to_a_run(model)},
        crash_budget(3, {true, true, true, is_full_suite() ? 200U : 4U})));
    EXPECT_TRUE(report.clean() && report.workload_end.empty()) << report.text();
    EXPECT_GE(report.failing_runs, 4U);
}

}  // namespace
}  // namespace cinnabar::services_test

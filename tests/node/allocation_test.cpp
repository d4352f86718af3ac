// Each allocation of a transaction fails in turn, and its participant goes on where it can.
#include "log/failing_new.hpp"
#include "node/fixture.hpp"

namespace cinnabar::node_test {
namespace {

// Writes records in every way, and counts those that were acknowledged.
class Counter final : public Service {
  public:
    Counter() : Service("counter", ServiceClass::two_phase, Keeps::records) {}

    void work(const Tid& tid) {
        Work work = must(enter(tid));
        for (int i = 0; i < 3; ++i) write([&] { must(work.append(record_)); });
    }

    size_t committed = 0;

  private:
    void write(const auto& call) {
        try {
            call();
        } catch (const std::bad_alloc&) {
            return;
        }
        ++pending_;
    }
    std::optional<Vote> vote(const Question& question) override {
        const std::array<Bytes, 1> records = {record_};
        for (int i = 0; i < 6; ++i) {
            write([&] { must(question.attach(records)); });
            if (i % 2 == 0) write([&] { must(question.append(record_)); });
        }
        return Vote::recoverable;
    }
    void end(const Tid&, Ending how) override {
        if (how == Ending::committed) committed += pending_;
        pending_ = 0;
    }
    Result<void> recover(Replay& replay) override {
        while (const std::optional<Written> record = must(replay.next())) {
            EXPECT_EQ(record->payload.size(), record_.size());
            committed += record->outcome == Outcome::committed ? 1 : 0;
        }
        return {};
    }

    const std::array<std::byte, 40> record_ = {};
    size_t pending_ = 0;
};

class NodeAllocation : public NodeTest {};
INSTANTIATE_TEST_SUITE_P(Node, NodeAllocation, testing::Values(log_test::kCacheLine),
                         log_test::medium_name);

TEST_P(NodeAllocation, TheLogHasExactlyTheAcknowledgedRecords) {
    size_t committed = 0, failing = 0;
    for (bool has_failed = true; has_failed;) {
        Counter counter;
        const auto node = open_node({&counter}, path_);
        ASSERT_EQ(counter.committed, committed) << "allocation " << failing;
        Transaction transaction = node->begin();
        allocations_until_failure = ++failing;
        counter.work(transaction.tid());
        const bool is_committed = transaction.commit().has_value();
        has_failed = std::exchange(allocations_until_failure, 0) == 0;
        ASSERT_TRUE(is_committed) << "allocation " << failing;
        committed = counter.committed;
    }
    EXPECT_GT(failing, 5U);
}

// Its record is appended by the commit itself.
class Voter final : public Service {
  public:
    Voter() : Service("voter", ServiceClass::two_phase, Keeps::records) {}

    void work(const Tid& tid) { std::ignore = must(enter(tid)); }

  private:
    std::optional<Vote> vote(const Question& question) override {
        const std::array<Bytes, 1> records = {record_};
        const size_t left = std::exchange(allocations_until_failure, 0);
        must(question.attach(records));
        allocations_until_failure = left;
        return Vote::recoverable;
    }
    void end(const Tid&, Ending) override {}
    Result<void> recover(Replay&) override { return {}; }

    const std::vector<std::byte> record_ = std::vector<std::byte>(2000);
};

TEST_P(NodeAllocation, AReportOfLowSpaceDoesNotEndACommit) {
    Voter voter;
    NodeOptions options{.id = {1}, .services = {&voter}};
    options.log.emulate = Emulate::cache_line;
    options.log.low_space_segments = UINT32_MAX;
    std::atomic<int> reports = 0;
    options.log.on_low_space = [&](const LowSpace&) { ++reports; };
    const auto node = must(Node::open(make_pool(2), options));
    constexpr size_t kCommitsForASegment = 140;
    for (size_t commits = 0; commits < 30 * kCommitsForASegment; ++commits) {
        const size_t failing = 1 + commits / kCommitsForASegment;
        Transaction transaction = node->begin();
        voter.work(transaction.tid());
        allocations_until_failure = failing;
        const bool is_committed = transaction.commit().has_value();
        allocations_until_failure = 0;
        ASSERT_TRUE(is_committed) << "allocation " << failing;
    }
    EXPECT_TRUE(soon([&] { return reports > 0; }));
}

}  // namespace
}  // namespace cinnabar::node_test

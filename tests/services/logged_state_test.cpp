// LoggedState, through a key-value store.
#include <random>
#include <stdexcept>
#include <thread>

#include "fixture.hpp"
#include "services/state/state_format.hpp"

namespace cinnabar::services_test {
namespace {

using namespace std::string_literals;

class State : public node_test::NodeTest {
  protected:
    Data recovered(const std::filesystem::path& path, const char* name = "store") {
        Store store(name);
        open_node({&store}, path);
        return store.data;
    }

    Store store_{"store"}, second_{"second"};
};
INSTANTIATE_TEST_SUITE_P(Services, State, testing::Values(log_test::kCacheLine),
                         log_test::medium_name);

TEST_P(State, OnlyCommittedRecordsAreVisibleAndRecovered) {
    const auto node = open_node({&store_, &second_}, path_);
    Transaction both = node->begin(), aborted = node->begin(), open = node->begin();
    must(store_.put(both.tid(), "a", "1"));
    must(store_.put(aborted.tid(), "b", "1"));
    must(store_.put(open.tid(), "c", "1"));
    must(store_.write_checkpoint());
    must(store_.put(both.tid(), "a", "2"));
    must(second_.put(both.tid(), "", "\0"s));
    EXPECT_EQ(must(store_.get(both.tid(), "a")), "2");
    EXPECT_EQ(store_.data, Data{});
    aborted.abort();
    must(both.commit());
    EXPECT_EQ(both.end().cost.forces(), 1U);
    EXPECT_EQ(store_.data, (Data{{"a", "2"}}));
    EXPECT_EQ(recovered(as_killed()), store_.data);
    EXPECT_EQ(recovered(as_killed(), "second"), (Data{{"", "\0"s}}));

    Transaction reader = node->begin();
    EXPECT_EQ(must(store_.get(reader.tid(), "a")), "2");
    must(reader.commit());
    EXPECT_EQ(reader.end().cost.forces(), 0U);
}

TEST_P(State, TwoNodesWithOneIdDoNotTakeEachOthersTransactions) {
    const auto first = open_node({&store_}, make_pool(1)),
               other = open_node({&second_}, make_pool(2));
    ASSERT_EQ(first->life(), other->life());
    Transaction mine = first->begin(), unrelated = other->begin();
    EXPECT_NE(mine.tid(), unrelated.tid());
    EXPECT_EQ(code_of(second_.put(mine.tid(), "a", "1")), Errc::not_found);
    must(store_.put(mine.tid(), "a", "1"));
    must(unrelated.commit());
    EXPECT_EQ(second_.data, Data{});
    EXPECT_EQ(code_of(first->outcome(unrelated.tid())), Errc::not_found);
}

TEST_P(State, AWriteAfterTheDeadlineNamesIt) {
    const auto node = open_node({&store_}, path_);
    const Transaction slow = node->begin(milliseconds(1));
    for (int attempt = 0; attempt < 2; ++attempt) {
        Result<void> done;
        ASSERT_TRUE(soon([&] { return !(done = store_.put(slow.tid(), "a", "1")); }));
        EXPECT_EQ(done.error().code, Errc::ended);
        EXPECT_TRUE(contains(done.error().message, "deadline")) << done.error().message;
        ASSERT_TRUE(soon([&] { return node->transactions().empty(); }));
    }
}

TEST_P(State, AnAlarmWithoutAHandlerGoesToStandardErrorAsText) {
    const auto node = must(Node::open(path_, {.log = options(), .services = {&store_}}));
    store_.before_apply = [] { throw std::runtime_error("two\n\x1b[lines"); };
    testing::internal::CaptureStderr();
    put_and_commit(*node, store_, "a", "1");
    EXPECT_TRUE(contains(testing::internal::GetCapturedStderr(),
                         "cinnabar: alarm: service 'store' threw (two\\x0a\\x1b[lines)"));
}

// An idle participant and a long transaction would each hold the log back.
TEST_P(State, NoTransactionFailsWhileThePoolIsFilledManyTimesOver) {
    const auto node = open_node({&store_, &second_}, path_);
    put_and_commit(*node, second_, "idle", "yes");
    Transaction lasting = node->begin(std::chrono::hours(1));
    must(store_.put(lasting.tid(), "lasting", "yes"));
    const auto write_many = [&](const std::string& key) {
        for (int i = 0; i < 2000; ++i)
            put_and_commit(*node, store_, key, std::string(6000 + i, 'x'));
    };
    std::vector<std::future<void>> writers;
    for (const char* key : {"a", "b", "c", "d"})
        writers.push_back(std::async(std::launch::async, write_many, key));
    for (auto& writer : writers) writer.get();
    must(lasting.commit());
    EXPECT_GE(second_.saves, 7);
    EXPECT_LE(second_.saves, 100);
    EXPECT_EQ(store_.data.size(), 5U);
    EXPECT_EQ(alarms_, "");
    EXPECT_EQ(recovered(as_killed()), store_.data);
}

TEST_P(State, AnotherParticipantsWritesCauseACheckpointToo) {
    const auto node = open_node({&store_, &left_}, path_);
    for (int i = 0; store_.saves == 0; ++i) {
        ASSERT_LT(i, 1'000'000);
        Transaction transaction = node->begin();
        if (!left_.add(transaction.tid(), 1, 1)) break;
    }
    EXPECT_TRUE(soon([&] { return store_.saves > 0; }));
}

// The state is too large for the restart reserve, so a log that filled up would stay full.
TEST_P(State, AStuckCommitOrAHugeTransactionDoesNotFillTheLogForGood) {
    SlowToEnd slow;
    const auto node = open_node({&slow, &store_, &second_}, path_);
    const std::string value(100'000, 'x');
    const auto fill = [&](Transaction* only) {
        for (int i = 0; i < 1000; ++i) {
            Transaction own = node->begin();
            const auto done = store_.put((only != nullptr ? *only : own).tid(), "key", value);
            if (!done) return done.error().message;
            must(own.commit());
        }
        return "it never failed"s;
    };
    Transaction first = node->begin();
    (void)must(slow.enter(first.tid()));
    must(second_.put(first.tid(), "a", "1"));
    auto stuck = std::async(std::launch::async, [&] { must(first.commit()); });
    slow.entered.get_future().wait();
    EXPECT_PRED2(contains, fill(nullptr), "service 'second' holds the log back");
    slow.released.set_value();
    stuck.get();
    EXPECT_EQ(fill(nullptr), "it never failed");

    Transaction huge = node->begin();
    EXPECT_PRED2(contains, fill(&huge), "service 'store' holds the log back");
    EXPECT_EQ(code_of(huge.commit()), Errc::aborted);
    EXPECT_EQ(fill(nullptr), "it never failed");
}

TEST_P(State, AStateOfManySegmentsIsStreamedAndOneBeyondThePoolIsRefused) {
    const auto node = open_node({&store_}, path_);
    Result<void> done;
    for (int i = 0; done; ++i) {
        ASSERT_LT(i, 1000);
        Transaction transaction = node->begin();
        done = store_.put(transaction.tid(), std::to_string(i), std::string(100'000, 'x'));
        EXPECT_EQ(transaction.commit().has_value(), done.has_value());
        if (i == 5) must(store_.write_checkpoint());
    }
    EXPECT_EQ(code_of(done), Errc::full);
    EXPECT_TRUE(contains(done.error().message, "grow the pool")) << done.error().message;
    EXPECT_GT(store_.data.size(), 10U);
    EXPECT_TRUE(recovered(as_killed()) == store_.data);
}

TEST_P(State, TransfersThatDeadlockKeepTheSum) {
    const uint64_t seed = number_from("CINNABAR_SEED", 1);
    std::printf("CINNABAR_SEED=%lu\n", seed);
    const auto node = open_node({&store_, &second_}, path_);
    const auto add = [&](const Tid& tid, uint64_t account, int amount) {
        Store& store = account % 2 == 0 ? store_ : second_;
        const std::string key = std::to_string(account);
        return store.get(tid, key).and_then([&](const std::string& old) {
            std::this_thread::yield();
            return store.put(tid, key, std::to_string((old.empty() ? 0 : std::stoi(old)) + amount));
        });
    };
    const auto transfer_many = [&](std::mt19937_64 random) {
        for (int committed = 0; committed < 200;) {
            Transaction transfer = node->begin(std::chrono::hours(1));
            const auto done = add(transfer.tid(), random() % 4, -1)
                                  .and_then([&] { return add(transfer.tid(), random() % 4, 2); })
                                  .and_then([&] { return transfer.commit(); });
            if (code_of(done) != Errc::aborted) must(done), ++committed;
        }
    };
    std::vector<std::future<void>> threads;
    threads.reserve(6);
    for (uint64_t i = 0; i < 6; ++i)
        threads.push_back(std::async(std::launch::async, transfer_many, std::mt19937_64(seed + i)));
    for (auto& thread : threads) thread.get();
    int sum = 0;
    for (const Store* store : {&store_, &second_})
        for (const auto& [key, value] : store->data) sum += std::stoi(value);
    EXPECT_EQ(sum, 6 * 200);
    EXPECT_EQ(recovered(as_killed()), store_.data);
}

TEST_P(State, ATransactionInDoubtHasItsLocksAfterRestartsAndCheckpoints) {
    Tid tid;
    {
        Callee callee(path_, node_options({&store_}));
        const node::Call call = callee.admit(1);
        tid = call.tag.tid;
        must(store_.lock(tid, {"m", "p"}, LockMode::shared));
        must(store_.put(tid, "key", "new"));
        ASSERT_TRUE(callee.reply_with_early_vote(call));
    }
    for (const Outcome outcome : {Outcome::undecided, Outcome::committed}) {
        Store store("store");
        Callee callee(path_, node_options({&store}));
        EXPECT_EQ(store.data, Data{});
        for (const char* key : {"key", "n"})
            EXPECT_FALSE(store.put(callee.node->begin(milliseconds(30)).tid(), key, "other"))
                << key;
        EXPECT_EQ(must(store.get(callee.node->begin().tid(), "n")), "");
        must(store.write_checkpoint());
        if (outcome == Outcome::undecided) continue;
        const Transaction reader = callee.node->begin();
        auto value = std::async(std::launch::async, [&] { return store.get(reader.tid(), "key"); });
        callee.decide(tid, outcome);
        EXPECT_EQ(must(value.get()), "new");
    }
    EXPECT_EQ(recovered(path_), (Data{{"key", "new"}}));
}

TEST_P(State, ThereIsNoEarlyVoteWithALockThatARestartWouldLose) {
    Callee callee(path_, node_options({&store_}));
    const node::Call call = callee.admit(1);
    must(store_.put(call.tag.tid, "written", "1"));
    must(store_.get(call.tag.tid, "read"));
    EXPECT_FALSE(callee.reply_with_early_vote(call));
}

TEST_P(State, AfterApplyThrowsNothingIsServedOrSavedAndTheCommitIsRecovered) {
    {
        const auto node = open_node({&store_}, path_);
        Transaction earlier = node->begin();
        must(store_.put(earlier.tid(), "earlier", "1"));
        store_.before_apply = [] { throw std::runtime_error("out of order"); };
        put_and_commit(*node, store_, "key", "1");
        EXPECT_TRUE(contains(alarms_, "out of order")) << alarms_;
        EXPECT_EQ(code_of(store_.get(node->begin().tid(), "key")), Errc::failed);
        EXPECT_EQ(code_of(store_.write_checkpoint()), Errc::failed);
        EXPECT_EQ(code_of(earlier.commit()), Errc::aborted);
    }
    EXPECT_EQ(recovered(path_), (Data{{"key", "1"}}));
}

TEST_P(State, ASaveThatThrowsLosesNothing) {
    const auto node = open_node({&store_}, path_);
    put_and_commit(*node, store_, "key", "1");
    store_.before_save = [] { throw std::runtime_error("out of order"); };
    EXPECT_TRUE(contains(store_.write_checkpoint().error().message, "out of order"));
    EXPECT_EQ(recovered(as_killed()), store_.data);
}

TEST_P(State, ACallFromTheSubclassIsRefusedInsteadOfHanging) {
    const auto node = open_node({&store_}, path_);
    const Transaction transaction = node->begin();
    must(store_.read(transaction.tid(), "key", [&](std::span<const Fields>) {
        EXPECT_EQ(code_of(store_.put(transaction.tid(), "key", "1")), Errc::invalid_argument);
        EXPECT_EQ(code_of(store_.get(transaction.tid(), "key")), Errc::invalid_argument);
        EXPECT_EQ(code_of(store_.write_checkpoint()), Errc::invalid_argument);
    }));
}

TEST_P(State, TheDataOfAnotherKindOfParticipantIsRefusedAndKept) {
    for (const bool has_checkpoint : {false, true}) {
        {
            node_test::Accounts accounts("accounts");
            const auto node = open_node({&accounts}, path_);
            Transaction transaction = node->begin();
            must(accounts.add(transaction.tid(), 1, 1));
            must(transaction.commit());
            EXPECT_EQ(accounts.balance(1), has_checkpoint ? 2 : 1);
            if (has_checkpoint) must(accounts.write_checkpoint());
        }
        Store store("accounts");
        EXPECT_EQ(code_of(Node::open(path_, node_options({&store}))), Errc::unsupported_version);
    }
}

TEST(StateFormat, ARecordHasTheseBytesForEver) {
    const std::vector<Lock> locks{{"k", LockMode::exclusive},
                                  {{"a", "b"}, LockMode::shared},
                                  {{"z", {}}, LockMode::exclusive}};
    const Fields fields{"", std::string(300, 'v')};
    const std::string bytes = "\16\1\3\1k\1\4\1a\1b\1\1\1z\0\xac\2"s + fields[1];
    EXPECT_EQ(services::encode_record(locks, fields), bytes);
    const auto parsed = services::parse_record(bytes);
    ASSERT_TRUE(parsed);
    EXPECT_EQ(parsed->locks, locks);
    EXPECT_EQ(parsed->fields, fields);
    for (size_t length = 0; length < bytes.size(); ++length)  // Fields end at 15 and 16.
        EXPECT_EQ(services::parse_record(bytes.substr(0, length)).has_value(),
                  length == 15 || length == 16);
}

TEST_P(State, AParticipantThatIsNotRegisteredIsNamedAtOpenAndWhenItHoldsTheLog) {
    put_and_commit(*open_node({&second_}, path_), second_, "a", "1");
    const auto node = open_node({&store_}, path_);
    EXPECT_PRED2(contains, std::exchange(alarms_, ""), "not registered: 'second'");
    const auto fill = [&]() -> std::string {
        for (int i = 0; i < 2000; ++i) {
            Transaction transaction = node->begin();
            if (auto done = store_.put(transaction.tid(), "a", std::string(9000, 'x')); !done)
                return done.error().message;
            must(transaction.commit());
        }
        return "it never failed";
    };
    const std::string error = fill();
    EXPECT_TRUE(contains(error, "not registered: 'second'") && !contains(error, "grow")) << error;
    must(node->remove_service("second"));
    EXPECT_EQ(fill(), "it never failed");
}

}  // namespace
}  // namespace cinnabar::services_test

// Transactions that are retried without a thread, and reads that wait without one.
#include <random>

#include "cinnabar/retry.hpp"
#include "seed.hpp"
#include "services/outcomes.hpp"

namespace cinnabar::services_test {
namespace {

using Finish = std::function<void(Result<void>)>;

struct StoreWithLookUp : Store {
    using Store::look_up_async;
    using Store::Store;
};

class AsyncRetries : public node_test::NodeTest {
  protected:
    void SetUp() override {
        NodeTest::SetUp();
        node_ = open_node({&store_, &slow_}, make_pool(1, 8 << 20));
    }
    void TearDown() override {
        node_.reset();
        EXPECT_EQ(alarms_, "");
        NodeTest::TearDown();
    }
    PendingWait run(AsyncTransactionBody body, milliseconds patience = std::chrono::hours(1)) {
        return must(run_transaction_async(*node_, std::move(body), results_.add(), patience));
    }
    // It would wait for a transaction that has kept its lock.
    std::string value_of(const std::string& key) {
        const Transaction reading = node_->begin(std::chrono::seconds(15));
        return must(store_.get(reading.tid(), key));
    }
    // It adds to a number, as the chain of completions that a program would write.
    void add(const Tid& tid, const std::string& key, int amount, const Finish& finish) {
        const auto number = std::make_shared<int>();
        const auto look = [=, this](auto) {
            *number = store_.data.contains(key) ? std::stoi(store_.data[key]) : 0;
        };
        const auto write = [=, this](const Result<void>& read) {
            if (!read) return finish(read);
            const Fields record = {key, std::to_string(*number + amount)};
            if (auto begun = store_.write_async(tid, key, record, finish); !begun)
                finish(fail(begun.error()));
        };
        if (auto begun = store_.look_up_async(tid, key, look, LockMode::exclusive, write); !begun)
            finish(fail(begun.error()));
    }

    Outcomes<void> results_;
    StoreWithLookUp store_{"store"};
    SlowToEnd slow_;
    std::unique_ptr<Node> node_;
};
INSTANTIATE_TEST_SUITE_P(Services, AsyncRetries, node_test::kBoth, log_test::medium_name);

TEST_P(AsyncRetries, ALookUpWaitsForItsLockAndSeesOwnWrites) {
    Transaction holder = node_->begin();
    const Transaction reader = node_->begin();
    must(store_.put(holder.tid(), "key", "old"));
    std::string seen;
    const auto look = [&](std::span<const Fields* const> own) {
        seen += own.empty() ? store_.data["key"] : own.back()->at(1);
    };
    const auto look_up = [&](const LoggedState::LookUp& with) {
        return store_.look_up_async(reader.tid(), "key", with, LockMode::shared, results_.add());
    };
    must(look_up(look)).cancel();
    EXPECT_EQ(code_of(results_.at(0)), Errc::cancelled);
    must(look_up(look));
    must(holder.commit());
    must(results_.at(1));
    must(store_.put(reader.tid(), "key", "new"));
    must(look_up(look));
    EXPECT_EQ(seen, "oldnew");
    must(look_up([](auto) { throw std::out_of_range("no ore"); }));
    EXPECT_TRUE(contains(results_.at(3).error().message, "no ore"));
    EXPECT_EQ(code_of(look_up(nullptr)), Errc::invalid_argument);
}

TEST_P(AsyncRetries, TransfersThatDeadlockAllCommitOnce) {
    std::mt19937_64 random(test::seed());
    std::map<std::string, int> expected;
    Transaction gate = node_->begin();
    must(store_.lock(gate.tid(), KeyRange::all(), LockMode::exclusive));
    std::atomic<int> attempts = 0;
    for (int count = 0; count < 60; ++count) {
        std::vector<std::string> keys = {"a", "b", "c"};
        std::ranges::shuffle(keys, random);
        --expected[keys[0]];
        ++expected[keys[1]];
        run([&, keys](const Tid& tid, const Finish& finish) {
            ++attempts;
            EXPECT_EQ(current_tid(), tid);
            add(tid, keys[0], -1, [=, this](const Result<void>& taken) {
                taken ? add(tid, keys[1], 1, finish) : finish(taken);
            });
        });
    }
    gate.abort();
    for (size_t index = 0; index < 60; ++index) must(results_.at(index));
    for (const auto& [key, sum] : expected) EXPECT_EQ(value_of(key), std::to_string(sum));
    EXPECT_GT(attempts, 60);
}

TEST_P(AsyncRetries, ThousandsPauseWithoutThreadsUntilACancellationOrTheClose) {
    constexpr size_t kTransactions = 1000;
    const size_t threads = threads_of_process();
    std::atomic<size_t> attempts = 0;
    std::vector<PendingWait> all;
    all.reserve(kTransactions);
    for (size_t count = 0; count < kTransactions; ++count)
        all.push_back(run([&](const Tid&, const Finish& finish) {
            ++attempts;
            finish(fail(Errc::aborted, "lost"));
        }));
    EXPECT_TRUE(soon([&] { return attempts > 5 * kTransactions; }));
    EXPECT_LT(threads_of_process(), threads + kTransactions / 10);
    all.front().cancel();
    EXPECT_EQ(code_of(results_.at(0)), Errc::cancelled);
    node_.reset();
    EXPECT_EQ(results_.reported(), kTransactions);
    EXPECT_EQ(code_of(results_.at(kTransactions - 1)), Errc::unavailable);
    all.back().cancel();
}

TEST_P(AsyncRetries, AFailureThatNoRetryCanHelpIsReportedAndAborts) {
    const std::vector<std::pair<Errc, AsyncTransactionBody>> endings = {
        {Errc::not_found, [](auto, const Finish& finish) { finish(fail(Errc::not_found, "")); }},
        {Errc::aborted,
         [](auto, const Finish& finish) {
             finish(fail(Errc::aborted, std::string(kRetryCannotHelp)));
             finish({});
         }},
        {Errc::failed, [](auto, const Finish&) {}},
        {Errc::failed, [](auto, const Finish& finish) {
             finish({});
             throw std::out_of_range("no ore");
         }}};
    size_t attempts = 0;
    for (size_t index = 0; index < endings.size(); ++index) {
        run([&](const Tid& tid, const Finish& finish) {
            ++attempts;
            must(store_.put(tid, "key", "value"));
            endings[index].second(tid, finish);
        });
        EXPECT_EQ(code_of(results_.at(index)), endings[index].first) << index;
        EXPECT_EQ(value_of("key"), "");
    }
    EXPECT_EQ(attempts, endings.size());
    run([](auto, const Finish& finish) { finish(fail(Errc::aborted, "lost")); }, milliseconds(20));
    EXPECT_EQ(results_.at(endings.size()).error().message, "lost");
    EXPECT_EQ(code_of(run_transaction_async(*node_, nullptr, [](const auto&) {})),
              Errc::invalid_argument);
    EXPECT_EQ(code_of(run_transaction_async(*node_, endings[0].second, nullptr)),
              Errc::invalid_argument);
}

TEST_P(AsyncRetries, AFailedAttemptHasAbortedWhenItIsReported) {
    const auto tid = std::make_shared<Tid>();
    const auto body = [tid](const Tid& given, const Finish& finish) {
        *tid = given;
        finish(fail(Errc::not_found, "no ore"));
    };
    const auto done = [this, tid, report = results_.add()](Result<void> result) {
        EXPECT_EQ(must(node_->outcome(*tid)), Outcome::aborted);
        report(std::move(result));
    };
    must(run_transaction_async(*node_, body, done));
    EXPECT_EQ(code_of(results_.at(0)), Errc::not_found);
}

TEST_P(AsyncRetries, ACommitThatAbortsIsRetried) {
    int attempts = 0;
    run([&](const Tid& tid, const Finish& finish) {
        must(store_.put(tid, "key", std::to_string(++attempts)));
        if (attempts == 1) {
            slow_.released.set_value();
            must(slow_.enter(tid)).doom();
        }
        finish({});
    });
    must(results_.at(0));
    EXPECT_EQ(value_of("key"), "2");
}

TEST_P(AsyncRetries, AnInterruptedAttemptAbortsAtOnceAndIsReportedAfterItsBody) {
    std::vector<Finish> kept;
    const auto keep = [&](const Tid& tid, const Finish& finish) {
        must(store_.put(tid, "key", "value"));
        kept.push_back(finish);
    };
    run(keep).cancel();
    EXPECT_EQ(value_of("key"), "");
    run(keep);
    node_.reset();
    EXPECT_EQ(results_.reported(), 0U);
    for (const Finish& finish : kept) finish({});
    EXPECT_EQ(code_of(results_.at(0)), Errc::cancelled);
    EXPECT_EQ(code_of(results_.at(1)), Errc::unavailable);
    EXPECT_TRUE(store_.data.empty());
}

TEST_P(AsyncRetries, ACancellationDuringTheCommitDoesNotHideItsSuccess) {
    const PendingWait wait = run([&](const Tid& tid, const Finish& finish) {
        must(store_.put(tid, "key", "value"));
        (void)must(slow_.enter(tid));
        finish({});
    });
    slow_.entered.get_future().wait();
    wait.cancel();
    slow_.released.set_value();
    must(results_.at(0));
    EXPECT_EQ(value_of("key"), "value");
}

TEST_P(AsyncRetries, TheReportAgreesWithTheOutcomeWhenBodiesFinishDuringTheClose) {
    constexpr size_t kTransactions = 200;
    std::vector<Finish> kept;
    for (size_t index = 0; index < kTransactions; ++index)
        run([&](const Tid& tid, const Finish& finish) {
            must(store_.put(tid, std::to_string(index), "value"));
            kept.push_back(finish);
        });
    std::jthread finishing([&] {
        for (const Finish& finish : kept) finish({});
    });
    must(results_.at(0));
    node_.reset();
    finishing.join();
    for (size_t index = 0; index < kTransactions; ++index)
        EXPECT_EQ(results_.at(index).has_value(), store_.data.contains(std::to_string(index)));
}

}  // namespace
}  // namespace cinnabar::services_test

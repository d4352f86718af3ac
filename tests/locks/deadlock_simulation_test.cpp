// Seeded transactions lock keys and ranges at several nodes, also at two nodes at once.
#include "full_suite.hpp"
#include "simulated_locks.hpp"

namespace cinnabar::locks_test {
namespace {

using std::chrono::seconds;

TransactionAge age_of(uint64_t began_us, uint64_t sequence) {
    return {std::chrono::system_clock::time_point(microseconds(began_us)), {{{1}, 1}, sequence}};
}

void add_once(std::vector<NodeId>& nodes, uint64_t node) {
    if (std::ranges::count(nodes, NodeId{node}) == 0) nodes.push_back({node});
}

class Workload {
  public:
    Workload(uint64_t seed, Conditions conditions)
        : cluster_(seed, conditions),
          may_guess_(conditions.has_old_node || conditions.has_failures) {
        for (int client = 0; client < 8; ++client) begin(++begun_);
        for (int count = conditions.has_failures ? 6 : 0; count > 0; --count)
            cluster_.after(microseconds(cluster_.below(300'000)), [this] { fail(); });
    }

    // Returns the number of deadlocks that probes have broken.
    size_t run() {
        EXPECT_TRUE(cluster_.run_for(seconds(300)));
        EXPECT_EQ(committed_, kTransactions) << "a deadlock was not broken";
        return found_by_probes_;
    }

  private:
    static constexpr uint64_t kTransactions = 24;
    // A node, a table and a key. Its value is the transaction that has written it last.
    using Row = std::tuple<uint64_t, size_t, char>;
    struct Attempt {
        uint64_t began = 0;
        TransactionAge age;
        uint64_t owner = 0, steps_left = 0, open_requests = 0;
        Outcome outcome = Outcome::undecided;
        std::set<uint64_t> nodes = {};
        std::map<Row, Tid> reads = {};
        std::set<Row> writes = {};
    };

    uint64_t any_node() { return 1 + cluster_.below(Cluster::kNodes); }
    CallNeighbours& enter(Attempt& attempt, uint64_t node) {
        attempt.nodes.insert(node);
        return cluster_.branch(node, attempt.age.tid);
    }
    void begin(uint64_t began) {
        Attempt& attempt = attempts_.emplace_back(
            Attempt{began, age_of(began, attempts_.size() + 1), any_node(), 2 + cluster_.below(3)});
        enter(attempt, attempt.owner);
        take_step(attempt);
    }
    void take_step(Attempt& attempt) {
        if (attempt.steps_left-- == 0) return decide(attempt, Outcome::committed);
        attempt.open_requests = 1 + cluster_.below(2);
        for (uint64_t left = attempt.open_requests; left > 0; --left)
            call(attempt, attempt.owner, cluster_.below(3));
    }
    void call(Attempt& attempt, uint64_t from, uint64_t depth) {
        const uint64_t to = any_node();
        if (depth == 0 || to == from) return lock(attempt, from);
        add_once(enter(attempt, from).callees, to);
        cluster_.after_a_message([this, &attempt, from, to, depth] {
            if (attempt.outcome != Outcome::undecided) return;
            add_once(enter(attempt, to).callers, from);
            call(attempt, to, depth - 1);
        });
    }
    void lock(Attempt& attempt, uint64_t node) {
        const size_t table = cluster_.below(4) / 3;
        const std::string keys = std::array{"a", "a", "b", "b", "ab"}.at(cluster_.below(5));
        const LockMode mode = cluster_.below(3) == 0 ? LockMode::shared : LockMode::exclusive;
        const auto on_verdict = [=, this, &attempt](const Result<void>& verdict) {
            if (!verdict) return on_victim(attempt, verdict.error().message);
            for (const char key : keys) {
                attempt.reads.emplace(Row(node, table, key), rows_[{node, table, key}]);
                if (mode == LockMode::exclusive) attempt.writes.emplace(node, table, key);
            }
            // Some holders are slower than the patience of wait-die.
            const microseconds work(cluster_.below(cluster_.below(50) == 0 ? 500'000 : 500));
            cluster_.after(work, [this, &attempt] {
                if (attempt.outcome == Outcome::undecided && --attempt.open_requests == 0)
                    take_step(attempt);
            });
        };
        const KeyRange range = keys.size() == 1 ? KeyRange(keys) : KeyRange("a", "c");
        cluster_.acquire({attempt.age, node, table, {range, mode}, on_verdict});
    }
    void on_victim(Attempt& attempt, const std::string& why) {
        const bool is_guess = why.find("may be a deadlock") != std::string::npos;
        EXPECT_TRUE(is_guess ? may_guess_ : cluster_.was_in_cycle(attempt.age.tid)) << why;
        EXPECT_NE(&attempt, &attempts_.front()) << "the oldest has lost: " << why;
        found_by_probes_ += why.find("waits at node") != std::string::npos ? 1U : 0U;
        cluster_.after_a_message([this, &attempt] { decide(attempt, Outcome::aborted); });
    }

    // A committed transaction must have read what it would read if all ran in the order of commit.
    void decide(Attempt& attempt, Outcome outcome) {
        if (attempt.outcome != Outcome::undecided) return;
        attempt.outcome = outcome;
        for (const uint64_t node : attempt.nodes)
            cluster_.after_a_message([this, &attempt, node] { end_at(attempt, node); });
        if (outcome == Outcome::aborted)
            return cluster_.after_a_message([this, &attempt] { begin(attempt.began); });
        for (const auto& [row, writer] : attempt.reads) EXPECT_TRUE(serial_rows_[row] == writer);
        for (const Row& row : attempt.writes) serial_rows_[row] = attempt.age.tid;
        ++committed_;
        if (begun_ < kTransactions) begin(++begun_);
    }
    void end_at(Attempt& attempt, uint64_t node) {
        if (attempt.nodes.erase(node) == 0) return;
        for (const Row& row : attempt.writes)
            if (attempt.outcome == Outcome::committed && std::get<0>(row) == node)
                rows_[row] = attempt.age.tid;
        cluster_.release(node, attempt.age.tid);
    }
    // One node restarts, or two lose their session.
    void fail() {
        const uint64_t one = any_node(), other = cluster_.below(2) == 0 ? one : any_node();
        for (Attempt& attempt : attempts_) {
            if (!attempt.nodes.contains(one) || !attempt.nodes.contains(other)) continue;
            decide(attempt, Outcome::aborted);
            end_at(attempt, one);
        }
        if (one == other) cluster_.restart(one);
    }

    Cluster cluster_;
    const bool may_guess_;
    std::list<Attempt> attempts_;
    std::map<Row, Tid> rows_, serial_rows_;
    uint64_t begun_ = 0, committed_ = 0;
    size_t found_by_probes_ = 0;
};

void simulate(Conditions conditions) {
    // NOLINTNEXTLINE(concurrency-mt-unsafe): the program has one thread.
    const char* const given = std::getenv("CINNABAR_SEED");
    const uint64_t first = given == nullptr ? 1 : std::stoull(given);
    const uint64_t seeds = is_full_suite() ? 10'000 : 200;
    std::cout << "seed " << first << "\n";
    size_t deadlocks = 0;
    for (uint64_t seed = first; seed < first + seeds; ++seed) {
        deadlocks += Workload(seed, conditions).run();
        ASSERT_FALSE(testing::Test::HasFailure()) << "seed " << seed;
    }
    EXPECT_GT(deadlocks, seeds);
}

TEST(DeadlockSimulation, OnlyMembersOfCyclesAbort) {
    simulate({});
}
TEST(DeadlockSimulation, NoCycleWaitsForARepeatedSearch) {
    simulate({.repeats_searches = false});
}
TEST(DeadlockSimulation, LostAndRepeatedProbesOnlyDelay) {
    simulate({.loses_probes = true});
}
TEST(DeadlockSimulation, CyclesThroughAnOldNodeEndByAge) {
    simulate({.has_old_node = true});
}
TEST(DeadlockSimulation, RestartsAndLostSessionsLeaveNoCycle) {
    simulate({.loses_probes = true, .has_failures = true});
}

// Node 1 owns the transactions, which lock keys at node 2.
class Probes : public testing::Test {
  protected:
    void lock(uint64_t transaction, uint64_t key) {
        const TransactionAge age = age_of(transaction, transaction);
        cluster_.branch(1, age.tid).callees = {{2}};
        cluster_.branch(2, age.tid).callers = {{1}};
        cluster_.acquire({age, 2, 0, {std::to_string(key)}, [=, this](const Result<void>& verdict) {
                              if (verdict) granted_.push_back(transaction);
                              if (!verdict) errors_.push_back(verdict.error().message);
                          }});
    }

    Cluster cluster_{1, {}};
    std::vector<uint64_t> granted_;
    std::vector<std::string> errors_;
};

TEST_F(Probes, NoneIsSentWithoutAWaitAndAQueueSharesThem) {
    for (uint64_t transaction = 1; transaction <= 30; ++transaction) lock(transaction, transaction);
    EXPECT_TRUE(cluster_.run_for(seconds(1)));
    EXPECT_EQ(cluster_.probes(), 0U);
    for (uint64_t transaction = 2; transaction <= 30; ++transaction) lock(transaction, 1);
    cluster_.run_for(seconds(1));
    EXPECT_EQ(cluster_.probes(), 11U);
    EXPECT_TRUE(errors_.empty());
}

TEST_F(Probes, AWaitForATransactionThatItsCallerHasLostEndsWithItsName) {
    lock(1, 1);
    lock(2, 1);
    cluster_.release(1, age_of(1, 1).tid);
    cluster_.run_for(seconds(1));
    ASSERT_EQ(errors_.size(), 1U);
    EXPECT_NE(errors_[0].find(text_of(age_of(1, 1).tid) + " is in doubt"), std::string::npos);
}

TEST_F(Probes, HoldersOfContendedLocksPassARequestEightTimes) {
    for (uint64_t transaction = 1; transaction <= 12; ++transaction) {
        cluster_.branch(2, age_of(transaction, transaction).tid).has_conflicts = transaction > 3;
        lock(transaction, 1);
    }
    for (int count = 1; count < 12; ++count) cluster_.release(2, age_of(0, granted_.back()).tid);
    EXPECT_EQ(granted_, (std::vector<uint64_t>{1, 4, 5, 6, 7, 8, 9, 10, 11, 2, 12, 3}));
}

TEST_F(Probes, ANodeOutsideThePathEndsNoWait) {
    using Kind = LockProbe::Kind;
    lock(1, 1);
    lock(2, 1);
    for (uint64_t guess = 0; guess < 20; ++guess) {
        const LockProbe::Step holder{{2}, age_of(1, 1)}, waiter{{2}, age_of(2, 2), guess};
        for (const Kind kind : {Kind::search_callee, Kind::confirm, Kind::abort, Kind::lost})
            cluster_.deliver(3, 2, {kind, guess, {holder, waiter}, 1});
        cluster_.run_for(DeadlockDetector::kRepeatInterval);
    }
    EXPECT_TRUE(errors_.empty());
}

}  // namespace
}  // namespace cinnabar::locks_test

// Threads use one node for everything at once. Then it restarts, and must have what they were told.
// CINNABAR_SEED chooses the operations; the scheduler chooses their interleaving.
#include <algorithm>
#include <iostream>
#include <random>
#include <set>
#include <thread>

#include "doubtful.hpp"

namespace cinnabar::node_test {
namespace {

// All operations together write less than a pool holds, so a slow thread cannot fill the log.
constexpr uint32_t kWorkers = 6;
constexpr int kOperations = 1500;

// Moves money from the left service to the right one, in an account of its own.
class Worker {
  public:
    Worker(node::Manager& manager, Accounts& left, Accounts& right, uint32_t account, uint64_t seed)
        : account_(account), manager_(manager), left_(left), right_(right), random_(seed) {}

    void run() {
        for (int i = 0; i < kOperations; ++i) {
            const uint64_t choice = random_() % 100;
            if (choice < 45)
                own(true, {});
            else if (choice < 55)
                own(false, {});
            else if (choice < 60)
                own(true, milliseconds(random_() % 2));
            else if (choice < 70)
                coordinate();
            else if (choice < 90)
                participate(random_() % 100 == 0);
            else if (choice < 94)
                must((random_() % 2 == 0 ? left_ : right_).write_checkpoint());
            else if (choice < 98)
                inspect();
            else
                reconnect();
            if (i % 500 == 0) expire();
        }
    }

    uint32_t account() const { return account_; }

    int64_t committed = 0;  // Each transaction moves 1.
    std::vector<Tid> begun, in_doubt;

  private:
    // Every worker is called by a node of its own, and calls that node.
    NodeLife peer() const { return {{10 + account_}, 1}; }

    Result<void> transfer(const Tid& tid) {
        return left_.add(tid, account_, -1).and_then([&] { return right_.add(tid, account_, 1); });
    }
    node::Branch& begin(std::optional<milliseconds> deadline) {
        node::Branch& branch = manager_.begin(deadline);
        begun.push_back(branch.tid);
        return branch;
    }
    Outcome finish(node::Branch& branch, bool commit) {
        const Tid tid = branch.tid;
        const Outcome outcome = must(manager_.finish(branch, commit)).outcome;
        EXPECT_EQ(must(manager_.outcome(tid)), outcome);
        committed += outcome == Outcome::committed;
        return outcome;
    }

    void own(bool commit, std::optional<milliseconds> deadline) {
        node::Branch& branch = begin(deadline);
        const bool has_worked = transfer(branch.tid).has_value();
        const Outcome outcome = finish(branch, commit && has_worked);
        if (deadline) return;  // It races with the commit.
        EXPECT_EQ(outcome, commit ? Outcome::committed : Outcome::aborted);
    }
    void expire() {
        node::Branch& branch = begin(milliseconds(1));
        (void)transfer(branch.tid);
        EXPECT_TRUE(soon([&] { return manager_.outcome(branch.tid) == Outcome::aborted; }));
        EXPECT_EQ(finish(branch, true), Outcome::aborted);
    }
    void coordinate() {
        node::Branch& branch = begin({});
        const Tid tid = branch.tid;
        must(transfer(tid));
        const node::Call call = must(manager_.remote().make_call(tid, peer(), true));
        commit::Report vote{.node = peer(), .serial = 1, .vote = Vote::recoverable};
        vote.heard = {{manager_.life(), {}}};
        vote.heard.front().calls.insert(1);
        manager_.remote().call_returned(call.tag, ReplyTag{.reports = {vote}});
        EXPECT_EQ(finish(branch, true), Outcome::committed);
        manager_.remote().receive(peer(), commit::Acknowledged{tid});
    }
    // The Tids are spread over all shards. Checkpoints must relocate those that stay in doubt.
    void participate(bool stays_in_doubt) {
        const Tid tid{peer(), ++calls_ * kTidsPerBlock};
        const node::Call call{{tid, peer(), manager_.life(), 1, peer()}, std::chrono::hours(1)};
        must(manager_.remote().admit(call));
        must(transfer(tid));
        manager_.remote().leave(call.tag, EarlyVote::always);
        if (stays_in_doubt) return in_doubt.push_back(tid);
        const bool commits = random_() % 4 != 0;
        manager_.remote().receive(
            peer(), commit::Ended{tid, commits ? Outcome::committed : Outcome::aborted, {}});
        committed += commits;
    }
    void inspect() {
        const std::vector<TransactionStatus> all = manager_.operations().transactions();
        EXPECT_TRUE(std::ranges::is_sorted(all, {}, &TransactionStatus::tid));
        for (const Tid& tid : in_doubt)
            EXPECT_NE(std::ranges::find(all, tid, &TransactionStatus::tid), all.end());
        EXPECT_GE(manager_.operations().counters().committed, static_cast<uint64_t>(committed));
        for (const TransactionStatus& open : all) (void)manager_.outcome(open.tid);  // It promotes.
    }
    void reconnect() {
        manager_.remote().peer_found(peer());
        manager_.remote().peer_lost(peer());
    }

    const uint32_t account_;
    node::Manager& manager_;
    Accounts &left_, &right_;
    std::mt19937_64 random_;
    uint64_t calls_ = 0;
};

class Stress : public NodeTest {};
INSTANTIATE_TEST_SUITE_P(Node, Stress, kBoth, log_test::medium_name);

TEST_P(Stress, ARestartFindsWhatConcurrentThreadsWereTold) {
    const uint64_t seed = number_from("CINNABAR_SEED", 1);
    std::cout << "seed " << seed << "\n";
    auto manager = must(node::open_manager(path_, node_options({&left_, &right_})));
    std::vector<Worker> workers;
    workers.reserve(kWorkers);
    for (uint32_t i = 0; i < kWorkers; ++i)
        workers.emplace_back(*manager, left_, right_, i, seed * kWorkers + i);
    std::vector<std::jthread> threads;
    threads.reserve(kWorkers);
    for (Worker& worker : workers) threads.emplace_back([&] { EXPECT_NO_THROW(worker.run()); });
    threads.clear();

    std::set<Tid> begun;
    size_t in_doubt = 0;
    int64_t committed = 0;
    for (const Worker& worker : workers) {
        for (const Tid& tid : worker.begun) EXPECT_TRUE(begun.insert(tid).second) << text_of(tid);
        in_doubt += worker.in_doubt.size();
        committed += worker.committed;
        EXPECT_EQ(right_.balance(worker.account()), worker.committed);
    }
    EXPECT_TRUE(soon([&] { return manager->operations().transactions().size() == in_doubt; }));
    EXPECT_EQ(manager->operations().counters().committed, static_cast<uint64_t>(committed));
    must(manager->node_log().make_durable());
    manager.reset();

    Accounts left("left"), right("right");
    manager = must(node::open_manager(path_, node_options({&left, &right})));
    EXPECT_EQ(manager->operations().transactions().size(), in_doubt);
    for (const Worker& worker : workers) {
        EXPECT_EQ(right.balance(worker.account()), worker.committed);
        for (const Tid& tid : worker.in_doubt)
            manager->remote().receive(tid.birth, commit::Ended{tid, Outcome::committed, {}});
        const int64_t moved = worker.committed + std::ssize(worker.in_doubt);
        EXPECT_EQ(right.balance(worker.account()), moved);
        EXPECT_EQ(left.balance(worker.account()), -moved);
    }
    EXPECT_TRUE(manager->operations().transactions().empty());
    manager.reset();
    EXPECT_EQ(alarms_, "");
}

}  // namespace
}  // namespace cinnabar::node_test

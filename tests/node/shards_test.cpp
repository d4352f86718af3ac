// Tests that threads get shards of their own, and what must hold across shards.
#include "node/shards.hpp"

#include <algorithm>
#include <future>
#include <latch>
#include <thread>

#include "doubtful.hpp"
#include "node/tid_allocator.hpp"

namespace cinnabar::node_test {
namespace {

template <class Task>
auto in_another_thread(const Task& task) {
    return std::async(std::launch::async, task).get();
}

TEST(TidAllocator, OneThreadCountsFromOneThroughAllLanes) {
    node::TidAllocator tids({{1}, 1});
    for (uint64_t expected = 1; expected < (kShards + 2) * kTidsPerBlock; ++expected)
        ASSERT_EQ(tids.next().sequence, expected);
}

TEST(TidAllocator, EachThreadStaysInAShardOfItsOwn) {
    node::TidAllocator tids({{1}, 1});
    std::vector<size_t> shards(kShards);
    std::latch all_alive(kShards);
    std::vector<std::jthread> threads;
    threads.reserve(kShards);
    for (size_t& shard : shards)
        threads.emplace_back([&] {
            shard = shard_of(tids.next());
            all_alive.arrive_and_wait();
            EXPECT_EQ(shard_of(tids.next()), shard);
        });
    threads.clear();
    std::ranges::sort(shards);
    EXPECT_EQ(std::ranges::adjacent_find(shards), shards.end());
}

TEST(TidAllocator, TidsAreUniqueWithMoreThreadsThanLanes) {
    constexpr size_t kThreads = kShards + 3, kEach = kTidsPerBlock + 100;
    node::TidAllocator tids({{1}, 1});
    std::vector<uint64_t> all(kThreads * kEach);
    std::vector<std::jthread> threads;
    threads.reserve(kThreads);
    for (size_t thread = 0; thread < kThreads; ++thread)
        threads.emplace_back([&, thread] {
            for (size_t i = 0; i < kEach; ++i) all[thread * kEach + i] = tids.next().sequence;
        });
    threads.clear();
    std::vector<bool> is_taken(std::ranges::max(all) + 1);
    is_taken[0] = true;
    size_t repeated = 0;
    for (const uint64_t sequence : all) {
        repeated += is_taken[sequence];
        is_taken[sequence] = true;
    }
    EXPECT_EQ(repeated, 0u);
}

class Shards : public NodeTest {};
INSTANTIATE_TEST_SUITE_P(Node, Shards, testing::Values(log_test::kCacheLine),
                         log_test::medium_name);

// The manager draws a key under the mutex of the transaction's shard.
class KeyHook final : public node::Transport {
  public:
    std::function<void()> on_draw;

  private:
    void send(NodeId, const commit::Message&, uint64_t) override {}
    void reply(const CallTag&, const ReplyTag&) override {}
    uint64_t draw_key() override {
        on_draw();
        return 1;
    }
};

TEST_P(Shards, ACommitDoesNotWaitForTheLockOfAnotherThreadsTransaction) {
    KeyHook transport;
    const auto manager =
        must(node::open_manager(path_, node_options({&left_, &right_}), {.transport = &transport}));
    std::future<Outcome> other;
    transport.on_draw = [&] {
        other = std::async(std::launch::async, [&] {
            node::Branch& branch = manager->begin({});
            must(left_.add(branch.tid, 1, -5));
            must(right_.add(branch.tid, 1, 5));
            return must(manager->finish(branch, true)).outcome;
        });
        EXPECT_EQ(other.wait_for(std::chrono::seconds(15)), std::future_status::ready);
    };
    node::Branch& locked = manager->begin({});
    must(manager->remote().make_call(locked.tid, Doubtful::kCoordinator, true));
    EXPECT_EQ(other.get(), Outcome::committed);
    EXPECT_EQ(must(manager->finish(locked, false)).outcome, Outcome::aborted);
}

TEST_P(Shards, TheLastOutcomesOfEveryThreadAreRemembered) {
    const auto node = open_node();
    const auto abort_many = [&] {
        std::vector<Tid> tids;
        while (tids.size() < node::OutcomeCache::kCapacity) tids.push_back(node->begin().tid());
        return tids;
    };
    for (const std::vector<Tid>& tids : {abort_many(), in_another_thread(abort_many)})
        for (const Tid& tid : tids) ASSERT_EQ(must(node->outcome(tid)), Outcome::aborted);
    EXPECT_EQ(node->counters().aborted, 2 * node::OutcomeCache::kCapacity);
}

TEST_P(Shards, ANodeIsWrittenOffInEveryShard) {
    constexpr NodeLife kDead = Doubtful::kCoordinator;
    NodeLife coordinator;
    const auto expect_no_presumed_abort = [&](Doubtful& node) {
        for (uint64_t block = 0; block < kShards; ++block) {
            const Tid unknown{coordinator, block * kTidsPerBlock + 1000};
            node.deaf.answer.reset();
            node.manager->remote().receive(kDead,
                                           commit::Inquiry{unknown, coordinator, true, kDead});
            EXPECT_EQ(node.deaf.answer, commit::Answer::ask_operator) << block;
        }
    };
    {
        Doubtful node(path_, options());
        coordinator = node.manager->life();
        const Tid first = node.commit_there();
        ASSERT_NE(shard_of(in_another_thread([&] { return node.commit_there(); })),
                  shard_of(first));
        EXPECT_EQ(node.manager->operations().transactions().size(), 2u);
        must(node.manager->operations().write_off(kDead.node));
        EXPECT_TRUE(node.manager->operations().transactions().empty());
        expect_no_presumed_abort(node);
    }
    Doubtful node(path_, options());
    expect_no_presumed_abort(node);
}

}  // namespace
}  // namespace cinnabar::node_test

// The queue's shortcuts give the same answers as the plain definitions.
#include "locks/lock_queue.hpp"

#include <gtest/gtest.h>

#include <list>
#include <random>
#include <set>

#include "seed.hpp"

namespace cinnabar {
namespace {

class RandomLocks : public testing::Test {
  protected:
    Lock draw_lock() {
        const auto key = [&] { return std::to_string(random_() % 40); };
        const LockMode mode = random_() % 3 == 0 ? LockMode::exclusive : LockMode::shared;
        if (random_() % 8 != 0) return {key(), mode};
        const std::string first = key(), limit = key();
        return {{first, first < limit ? std::optional(limit) : std::nullopt}, mode};
    }
    static bool are_in_conflict(const Lock& one, const Lock& other) {
        return conflict(one.mode, other.mode) &&
               LockView::of(one.keys, {}).overlaps(LockView::of(other.keys, {}));
    }

    std::mt19937_64 random_{test::seed()};
};

TEST_F(RandomLocks, HeldLocksAgreeWithTheirList) {
    for (int owner = 0; owner < 100; ++owner) {
        HeldLocks held;
        for (int count = 0; count < 30; ++count) {
            held.add(draw_lock());
            const Lock wanted = draw_lock();
            const auto conflicts = [&](const Lock& own) { return are_in_conflict(own, wanted); };
            ASSERT_EQ(held.conflicts_with(wanted), std::ranges::any_of(held.all(), conflicts));
        }
    }
}

TEST_F(RandomLocks, TheHoldersOfRequestsAreThoseThatBlockThemOrAnEarlierOne) {
    for (int round = 0; round < 200; ++round) {
        LockQueue::Graph graph;
        LockQueue table(LockTable::kPatience, graph);
        std::list<Lock> locks;
        std::list<LockQueue::Waiter> granted, waiting;
        std::map<const LockQueue::Waiter*, std::set<Tid>> expected;
        for (uint64_t number = 0; number < 50; ++number) {
            // The first three transactions ask for many locks, and give up those that are taken.
            const Tid tid{{{1}, 1}, 1 + (number < 40 ? number % 3 : number)};
            LockQueue::Waiter request{
                table, {{}, tid}, locks.emplace_back(draw_lock()), nullptr, [] {}};
            if (table.try_acquire(request))
                granted.push_back(request);
            else if (number >= 40)
                table.enqueue(waiting.emplace_back(request));
        }
        std::vector<const LockQueue::Waiter*> some;
        std::set<Tid> of_some;
        const auto tids = [](const std::vector<TransactionAge>& ages) {
            std::set<Tid> all;
            for (const TransactionAge& age : ages) all.insert(age.tid);
            return all;
        };
        for (const LockQueue::Waiter& request : waiting) {
            std::set<Tid> holders;
            for (const LockQueue::Waiter& holder : granted)
                if (are_in_conflict(holder.lock, request.lock)) holders.insert(holder.age.tid);
            for (const auto& [earlier, its_holders] : expected)
                if (are_in_conflict(earlier->lock, request.lock))
                    holders.insert(its_holders.begin(), its_holders.end());
            ASSERT_EQ(tids(table.holders_for(request)), expected[&request] = holders);
            if (random_() % 2 == 0) continue;
            some.push_back(&request);
            of_some.merge(holders);
        }
        ASSERT_EQ(tids(table.holders_for_any(some)), of_some);
    }
}

}  // namespace
}  // namespace cinnabar

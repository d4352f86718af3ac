// Which waiters give way to a holder that is idle.
#include "locks/wait_die.hpp"

#include <gtest/gtest.h>

#include <set>

namespace cinnabar {
namespace {

using std::chrono::milliseconds;

class IdleHolder : public testing::Test {
  protected:
    static constexpr NodeId kIdleAt{7};
    static constexpr milliseconds kPatience{100};
    using Numbers = std::set<uint64_t>;

    // A lower number is older.
    static TransactionAge age(uint64_t number) {
        return {std::chrono::system_clock::time_point(milliseconds(number)), {{{1}, 1}, number}};
    }
    void report(milliseconds idle_for) {
        rules_.on_idle({holder_.tid, holder_.tid, kIdleAt, holder_}, idle_for, {});
    }
    Numbers victims(const std::vector<uint64_t>& numbers, const OccupiedThreads& threads) const {
        std::vector<WaitDie::Request> requests;
        requests.reserve(numbers.size());
        for (const uint64_t number : numbers)
            requests.push_back({age(number), number, kPatience, {}, false, threads, {holder_}});
        Numbers found;
        for (const WaitDie::Victim& victim : rules_.victims_among(requests))
            found.insert(victim.request);
        EXPECT_TRUE(found.empty() || rules_.may_concern(requests.front()));
        return found;
    }

    const TransactionAge holder_ = age(10);
    WaitDie rules_;
};

TEST_F(IdleHolder, OnlyAWaiterThatOccupiesAThreadAtItsNodeDies) {
    report(kPatience);
    EXPECT_EQ(victims({11, 12}, {{kIdleAt}}), Numbers({11, 12}));
    EXPECT_EQ(victims({11, 12}, {{NodeId{8}}}), Numbers());
    EXPECT_EQ(victims({11, 12}, {}), Numbers());
}

TEST_F(IdleHolder, ItMustBeIdleForThePatienceAndLongerForAThreadOfTheNode) {
    report(kPatience - milliseconds(1));
    EXPECT_EQ(victims({11}, {{kIdleAt}}), Numbers());
    report(WaitDie::kPatiencesForReplaceableThread * kPatience - milliseconds(1));
    EXPECT_EQ(victims({11}, {{kIdleAt, true}}), Numbers());
    report(WaitDie::kPatiencesForReplaceableThread * kPatience);
    EXPECT_EQ(victims({11}, {{kIdleAt, true}}), Numbers({11}));
}

TEST_F(IdleHolder, OfTheOlderWaitersOnlyTheOldestStays) {
    report(kPatience);
    EXPECT_EQ(victims({3}, {{kIdleAt}}), Numbers());
    EXPECT_EQ(victims({3, 3}, {{kIdleAt}}), Numbers());
    EXPECT_EQ(victims({5, 11, 2, 4, 1, 3}, {{kIdleAt}}), Numbers({2, 3, 4, 5, 11}));
}

TEST_F(IdleHolder, AnOldReportIsForgotten) {
    report(kPatience);
    rules_.forget_before(WaitDie::Time() + milliseconds(1));
    EXPECT_FALSE(rules_.has_reports());
    EXPECT_EQ(victims({11}, {{kIdleAt}}), Numbers());
}

}  // namespace
}  // namespace cinnabar

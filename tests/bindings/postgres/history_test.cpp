// The history of finished branches stays small, and is never wrong.
#include "postgres/history.hpp"

#include <gtest/gtest.h>

#include <sstream>

namespace cinnabar::postgres {
namespace {

using Verdict = History::Verdict;

History after_restart(const History& before) {
    History after;
    std::istringstream text(before.text());
    EXPECT_TRUE(after.read(text, 2));
    after.start_run(2);
    return after;
}

TEST(PostgresHistory, OldOutcomesBecomeUnknownButNotThatOfABranchInProgress) {
    History history;
    history.start_run(1);
    const Serial slow = history.begin_branch();
    // Of three branches, the last ends first and the first aborts.
    for (int round = 0; round < 1000; ++round) {
        history.end_branch(history.begin_branch());
        const Serial earlier = history.begin_branch(), later = history.begin_branch();
        for (const Serial& serial : {later, earlier})
            history.end_branch(serial), history.add(serial);
    }
    EXPECT_EQ(history.verdict_on(slow), Verdict::in_progress);
    EXPECT_EQ(after_restart(history).verdict_on(slow), Verdict::presumed_aborted);
    history.end_branch(slow);
    history.add(slow);
    EXPECT_LT(history.text().size(), 4000U);
    const History restarted = after_restart(history);
    for (uint64_t number = 1; number <= 3001; ++number)
        ASSERT_EQ(restarted.verdict_on({1, number}), number <= 3001 - 3 * 256 ? Verdict::unknown
                                                     : number % 3 == 2 ? Verdict::presumed_aborted
                                                                       : Verdict::committed)
            << number;
    EXPECT_EQ(restarted.verdict_on({2, 1}), Verdict::unknown);
}

TEST(PostgresHistory, Version1KnowsOnlyOfRunsThatWereNotReconciled) {
    History history;
    std::istringstream text("3");
    ASSERT_TRUE(history.read(text, 1));
    history.start_run(5);
    EXPECT_EQ(history.verdict_on({3, 1}), Verdict::unknown);
    EXPECT_EQ(history.verdict_on({4, 1}), Verdict::presumed_aborted);
    history.set_reconciled();
    EXPECT_EQ(history.verdict_on({4, 1}), Verdict::unknown);
}

}  // namespace
}  // namespace cinnabar::postgres

// When a job may start, with a clock that the test moves.
#include "wait/job_queue.hpp"

#include <gtest/gtest.h>

#include <vector>

namespace cinnabar {
namespace {

using std::chrono::microseconds;

class QueuedJobs : public testing::Test {
  protected:
    void push(Lane lane, int count = 1) {
        while (count-- > 0) queue_.push(lane, [] {});
    }
    std::vector<Lane> start_all() {
        std::vector<Lane> started;
        while (queue_.ready() != 0)
            queue_.start(started.emplace_back(queue_.next_of(queue_.ready())), now_);
        return started;
    }
    void run_handlers(int count, microseconds each) {
        push(Lane::handler, count);
        for (const Lane lane : start_all()) queue_.finish(lane, false, each);
    }

    JobQueue queue_;
    JobQueue::Time now_;
};

TEST_F(QueuedJobs, StartInTheirOrderExceptAfterAForce) {
    for (const Lane lane : {Lane::handler, Lane::step, Lane::handler, Lane::force, Lane::resumed})
        push(lane);
    EXPECT_EQ(start_all(),
              (std::vector{Lane::resumed, Lane::handler, Lane::step, Lane::handler, Lane::force}));
}

TEST_F(QueuedJobs, KeepTheirOrderInALaneThatNeverRunsEmpty) {
    int next = 0;
    for (int posted = 0; posted < 2000; ++posted) {
        queue_.push(Lane::handler, [&next, posted] { EXPECT_EQ(posted, next++); });
        if (posted % 10 != 0) queue_.start(Lane::handler, now_)();
    }
    EXPECT_EQ(next, 1800);
    EXPECT_EQ(start_all().size(), 200U);
}

TEST_F(QueuedJobs, BlockedStepsTakeThreadsSlowlyAndHoldUpNoOtherLane) {
    push(Lane::step, 100);
    EXPECT_EQ(start_all().size(), 32U);
    push(Lane::handler);
    push(Lane::task);
    queue_.tick(now_ += microseconds(4000));
    EXPECT_EQ(start_all(), (std::vector{Lane::handler, Lane::task}));
    queue_.tick(now_ += microseconds(1000));
    EXPECT_EQ(start_all().size(), 1U);
    queue_.finish(Lane::step, false, {});
    EXPECT_EQ(start_all().size(), 1U);
}

TEST_F(QueuedJobs, AResumedJobThatAnnouncesAWaitMakesRoomForAnother) {
    push(Lane::resumed, 100);
    EXPECT_EQ(start_all().size(), 32U);
    queue_.on_blocking(Lane::resumed);
    EXPECT_EQ(start_all().size(), 1U);
}

TEST_F(QueuedJobs, AnOrderedJobWaitsUntilTheOneBeforeItReturnsOrAnnouncesAWait) {
    push(Lane::ordered, 3);
    EXPECT_EQ(start_all().size(), 1U);
    queue_.tick(now_ += std::chrono::hours(1));
    EXPECT_EQ(queue_.ready(), 0U);
    queue_.on_blocking(Lane::ordered);
    EXPECT_EQ(start_all().size(), 1U);
    queue_.finish(Lane::ordered, true, {});
    EXPECT_EQ(queue_.ready(), 0U);
}

TEST_F(QueuedJobs, HandlersThatComputeLeaveTheRoundAndQuickOnesReturnToIt) {
    run_handlers(100, microseconds(5));
    queue_.on_stall(Lane::handler);
    run_handlers(1, microseconds(4000));
    EXPECT_FALSE(queue_.is_slow(Lane::handler));
    run_handlers(10, microseconds(200));
    EXPECT_TRUE(queue_.is_slow(Lane::handler));
    EXPECT_FALSE(queue_.is_slow(Lane::step));
    run_handlers(40, microseconds(5));
    EXPECT_FALSE(queue_.is_slow(Lane::handler));
}

TEST_F(QueuedJobs, HandlersLeaveAThreadToCommitsAndOneToTimers) {
    EXPECT_EQ(queue_.threads_needed(), JobQueue::kReservedThreads);
    push(Lane::handler, 5);
    start_all();
    EXPECT_EQ(queue_.threads_needed(lane_set(Lane::step)), 7U);
    EXPECT_EQ(queue_.threads_needed(lane_set(Lane::task)), 7U);
    EXPECT_EQ(queue_.threads_needed(lane_set(Lane::callback)), 8U);
}

}  // namespace
}  // namespace cinnabar

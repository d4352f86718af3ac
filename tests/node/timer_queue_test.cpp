// Tests when deadlines and retries expire.
#include "node/timer_queue.hpp"

#include "parts.hpp"

namespace cinnabar::node::parts_test {
namespace {

struct Timed {
    Timers& timers_of(uint64_t sequence) { return table.open_branch({kSelf, sequence}).timers; }
    void set_deadline(uint64_t sequence, int ms) {
        queue.set_deadline(timers_of(sequence), executor.now() + milliseconds(ms));
    }
    // Advances the clock to the next event and returns how many milliseconds that took.
    int wait() {
        constexpr int kGiveUp = 20'000;
        fired.clear();
        int waited = 0;
        for (; fired.empty() && waited < kGiveUp; ++waited) executor.advance(milliseconds(1));
        return waited;
    }

    ManualExecutor executor;
    TransactionTable table{{.self = kSelf}};
    std::vector<commit::Event> fired;
    TimerQueue queue{executor, [this](Time scheduled) {
                         for (commit::Event& event : queue.take_due(scheduled, table))
                             fired.push_back(std::move(event));
                     }};
};

TEST(TimerQueue, EachDeadlineExpiresOnceAndInOrder) {
    Timed timed;
    timed.set_deadline(1, 500);
    timed.set_deadline(2, 900);
    EXPECT_EQ(timed.executor.scheduled(), 1u);
    timed.set_deadline(3, 200);
    EXPECT_EQ(timed.queue.time_left(timed.timers_of(3)), milliseconds(200));
    for (const auto& [sequence, ms] : {std::pair(3u, 200), {1u, 300}, {2u, 400}}) {
        EXPECT_EQ(timed.wait(), ms);
        ASSERT_EQ(timed.fired.size(), 1u);
        EXPECT_EQ(std::get<commit::DeadlinePassed>(timed.fired[0]).tid.sequence, sequence);
    }
    EXPECT_EQ(timed.executor.scheduled(), 0u);
}

TEST(TimerQueue, ASupersededWakeUpSchedulesNoOther) {
    Timed timed;
    timed.set_deadline(1, 500);
    timed.set_deadline(2, 200);
    timed.set_deadline(3, 900);
    timed.table.close_branch(timed.table.branch({kSelf, 1}));
    timed.executor.advance(milliseconds(600));
    EXPECT_EQ(timed.executor.scheduled(), 1u);
}

TEST(TimerQueue, CloseDeadlinesShareAScan) {
    Timed timed;
    for (int i = 1; i <= 5; ++i) timed.set_deadline(static_cast<uint64_t>(i), i);
    EXPECT_EQ(timed.wait(), 1);
    EXPECT_EQ(timed.wait(), 10);
    EXPECT_EQ(timed.fired.size(), 4u);
}

TEST(TimerQueue, RetriesBackOffToTenSeconds) {
    Timed timed;
    for (const int ms : {100, 200, 400, 800, 1600, 3200, 6400, 10'000, 10'000}) {
        timed.queue.schedule_retry(timed.timers_of(1), TimerQueue::Retry::request);
        EXPECT_EQ(timed.wait(), ms);
        EXPECT_TRUE(std::holds_alternative<commit::RetryDue>(timed.fired.at(0)));
    }
    timed.queue.schedule_retry(timed.timers_of(2), TimerQueue::Retry::outcome);
    EXPECT_EQ(timed.wait(), 1600);
}

}  // namespace
}  // namespace cinnabar::node::parts_test

// The threads of a node: what is due runs, also where tasks wait for each other.
#include <atomic>
#include <latch>
#include <optional>
#include <thread>

#include "fixture.hpp"
#include "wait/rounds.hpp"

namespace cinnabar::node_test {
namespace {

// At its end what is due has run, with all that this brought about; nothing else has.
TEST(Executor, EndsWithWhatIsDue) {
    for (int round = 0; round < 200; ++round) {
        std::atomic<int> due{0}, later{0};
        {
            Rounds threads;
            const auto now = threads.now();
            threads.run_soon([&] {
                ++due;
                threads.run_soon([&] { ++due; });
            });
            threads.run_at(now + std::chrono::microseconds(round), [&] { ++due; });
            threads.run_at(now + std::chrono::hours(1), [&] { ++later; });
            std::this_thread::sleep_until(now + std::chrono::microseconds(round));
        }
        ASSERT_EQ(due, 3) << "round " << round;
        ASSERT_EQ(later, 0);
    }
}

TEST(Executor, TasksMayWaitForOthersThatHaveNotBegun) {
    constexpr int kTasks = 150;
    std::latch all(kTasks);
    Rounds threads;
    for (int i = 0; i < kTasks; ++i) threads.run_soon([&] { all.arrive_and_wait(); });
    all.wait();
}

TEST(Executor, RunsInTheOrderOfTime) {
    std::vector<int> order;
    std::mutex mutex;
    std::latch all(3);
    Rounds threads;
    const auto now = threads.now();
    for (const int i : {3, 1, 2})
        threads.run_at(now + milliseconds(30 * i), [&, i] {
            {
                std::lock_guard lock(mutex);
                order.push_back(i);
            }
            all.count_down();
        });
    all.wait();
    EXPECT_EQ(order, (std::vector{1, 2, 3}));
}

}  // namespace
}  // namespace cinnabar::node_test

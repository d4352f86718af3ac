// Tests that an overloaded gRPC server tells patient callers from those with a short timeout.
#include <algorithm>
#include <chrono>
#include <mutex>
#include <stop_token>
#include <thread>
#include <vector>

#include "branches.hpp"

namespace cinnabar::ipc_test {
namespace {

using Overloaded = IpcTest;
INSTANTIATE_TEST_SUITE_P(Ipc, Overloaded, testing::Values(log_test::kCacheLine),
                         log_test::medium_name);

// Serves its callers one at a time, in the order of their arrival. On a busy machine, so many new
// callers would pass those that wait for a plain mutex that the node would see no overload.
class FairQueue {
  public:
    void work_for(milliseconds work) {
        std::unique_lock lock(mutex_);
        const Clock::time_point end = free_at_ = std::max(free_at_, Clock::now()) + work;
        lock.unlock();
        std::this_thread::sleep_until(end);
    }

  private:
    using Clock = std::chrono::steady_clock;

    std::mutex mutex_;
    Clock::time_point free_at_;
};

// All transactions have the same deadline.
TEST_P(Overloaded, RefusesNoCallWithAFarLongerTimeout) {
    constexpr milliseconds kWork{20}, kShortTimeout{300}, kLongTimeout{50'000};
    FairQueue queue;
    Branch server(town_, {2}, {});
    server.before_reply = [&](grpc::ServerContext& context) {
        if (server.node->current(context)) queue.work_for(kWork);
    };
    const auto from = client({{2}});
    const auto transact = [&](milliseconds timeout) {
        Transaction change = from->node().begin();
        const Attachment attached(change.tid());
        const grpc::Status status = add(*from, at(2), 1, {}, timeout);
        return status.ok() ? change.commit() : result_of_status(status);
    };

    must(transact(kLongTimeout));
    std::vector<std::jthread> hasty(40);
    for (std::jthread& thread : hasty)
        thread = std::jthread([&](const std::stop_token& stop) {
            while (!stop.stop_requested())
                if (!transact(kShortTimeout)) std::this_thread::sleep_for(2 * kWork);
        });
    ASSERT_TRUE(soon([&] { return server.refused("overload") > 0; }));
    const uint64_t refused_before = server.refused("overload");
    for (int count = 0; count < 10; ++count) must(transact(kLongTimeout));
    EXPECT_GT(server.refused("overload"), refused_before);
    for (std::jthread& thread : hasty) thread.request_stop();
}

}  // namespace
}  // namespace cinnabar::ipc_test

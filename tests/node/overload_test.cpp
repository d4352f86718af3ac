// Tests that a node tells its policy for overload about each missed deadline.
#include <deque>

#include "fixture.hpp"
#include "node/opening.hpp"
#include "parts.hpp"

namespace cinnabar::node::parts_test {
namespace {

using MissedDeadlines = node_test::NodeTest;
INSTANTIATE_TEST_SUITE_P(Node, MissedDeadlines, in_memory(), log_test::medium_name);

// The node's timer aborts each transaction before its handler returns, and the caller is silent.
TEST_P(MissedDeadlines, CountEvenIfTheTimerFiresBeforeTheHandlerReturns) {
    constexpr milliseconds kDeadline{1000}, kInterval{60};
    ManualExecutor executor;
    RecordingTransport transport;
    NodeOptions options{.id = kSelf.node};
    options.log.emulate = Emulate::cache_line;
    const auto manager =
        must(open_manager(make_pool(1), options, {.executor = &executor, .transport = &transport}));
    Remote& remote = manager->remote();
    uint64_t sequence = 0;
    const auto next_call = [&] {
        return Call{{{kPeer, ++sequence}, kPeer, manager->life(), 1, kPeer}, kDeadline};
    };

    // These ever slower transactions show that the queue moves.
    for (milliseconds stay = kInterval; stay < kDeadline; stay += kInterval) {
        const Call call = next_call();
        must(remote.admit(call, "work"));
        executor.advance(stay);
        remote.leave(call.tag, EarlyVote::leaf);
        executor.advance({});
    }

    std::deque<Call> running;
    for (int count = 0; count < 100; ++count) {
        const auto admitted = remote.admit(running.emplace_back(next_call()), "work");
        if (!admitted) {
            EXPECT_TRUE(contains(admitted.error().message, "is overloaded with calls of 'work'"));
            return;
        }
        executor.advance(kInterval);
        if (static_cast<int>(running.size()) * kInterval < kDeadline) continue;
        remote.leave(running.front().tag, EarlyVote::leaf);
        running.pop_front();
    }
    FAIL() << "nothing was refused";
}

}  // namespace
}  // namespace cinnabar::node::parts_test

// What a node keeps for handlers at other nodes. The tests of ipc cover the waits.
#include "locks/handler_turns.hpp"

#include <gtest/gtest.h>

namespace cinnabar {
namespace {

class Proxies : public testing::Test, private HandlerTurns::Host {
  protected:
    static constexpr NodeId kCaller{2};
    static constexpr uint64_t kParent = 7;

    static Tid tid(uint64_t sequence) { return {{{1}, 1}, sequence}; }
    // Runs a handler that uses one key, and returns whether it got its turn.
    bool use_key(const Tid& transaction, Lineage lineage, NodeId caller = kCaller) {
        HandlerTurns::Handler handler(turns_,
                                      {transaction, ++last_id_, caller, 0, std::move(lineage)});
        return handler.try_take_turn(this, {"key", {}});
    }

    HandlerTurns turns_{*this};
    Tid undecided_ = tid(1);

  private:
    NodeId id() const override { return {3}; }
    const detail::Waits& waits() const override { throw std::logic_error("a handler waits"); }
    DeadlockDetector& deadlocks() const override { throw std::logic_error("a handler waits"); }
    bool is_undecided(const Tid& transaction) const override { return transaction == undecided_; }
    std::chrono::milliseconds time_left(const Tid&) const override { return {}; }
    void doom(const Tid&) const override { ADD_FAILURE(); }
    void send(NodeId, const Tid&, const TurnMessage&) const override { ADD_FAILURE(); }

    uint64_t last_id_ = 100;
};

TEST_F(Proxies, CallsThatDoNotCompeteNeedNoSharedMutex) {
    EXPECT_TRUE(use_key(tid(1), {{kParent}}));
    const LockQueue::Guard shared_mutex = LockQueue::lock();
    EXPECT_TRUE(use_key(tid(1), {{kParent}}));
    EXPECT_TRUE(use_key(tid(2), {}));
    turns_.on_returned(kCaller, tid(1), {kParent});
}

TEST_F(Proxies, TheOwnersCallsLeaveNone) {
    EXPECT_TRUE(use_key(tid(1), {}));
    EXPECT_FALSE(turns_.keeps_turns(tid(1)));
}

TEST_F(Proxies, OnlyTheCallersNodeEndsOne) {
    EXPECT_TRUE(use_key(tid(1), {{kParent}}));
    turns_.on_returned({9}, tid(1), {kParent});
    EXPECT_FALSE(use_key(tid(1), {}));
    EXPECT_TRUE(use_key(tid(1), {{kParent}}));
    turns_.on_returned(kCaller, tid(1), {kParent});
    EXPECT_FALSE(turns_.keeps_turns(tid(1)));
    EXPECT_TRUE(use_key(tid(1), {}));
}

TEST_F(Proxies, ACallByWayOfAnOldNodeDoesNotWaitForOne) {
    EXPECT_TRUE(use_key(tid(1), {{kParent}, false}));
    EXPECT_FALSE(use_key(tid(1), {{kParent + 1}, false}));
    EXPECT_FALSE(use_key(tid(1), {}, {9}));
    EXPECT_TRUE(use_key(tid(1), {{}, false}, {9}));
}

TEST_F(Proxies, ThoseOfEndedTransactionsDoNotPileUp) {
    constexpr uint64_t kCount = 5000;
    for (uint64_t sequence = 1; sequence <= kCount; ++sequence) use_key(tid(sequence), {{kParent}});
    uint64_t kept = 0;
    for (uint64_t sequence = 1; sequence <= kCount; ++sequence)
        kept += turns_.keeps_turns(tid(sequence)) ? 1U : 0U;
    EXPECT_LT(kept, kCount / 5);
    EXPECT_TRUE(turns_.keeps_turns(undecided_));
}

}  // namespace
}  // namespace cinnabar

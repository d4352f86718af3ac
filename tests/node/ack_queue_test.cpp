// Tests that an acknowledgement leaves only when its record is durable.
#include "node/remote/ack_queue.hpp"

#include "parts.hpp"

namespace cinnabar::node::parts_test {
namespace {

class AckQueueTest : public PartsOnPool {};
INSTANTIATE_TEST_SUITE_P(Node, AckQueueTest, in_memory(), log_test::medium_name);

Lsn log_and_acknowledge(Parts& parts, const Tid& tid) {
    const Lsn lsn = parts.log.append(commit::Decided{tid, Outcome::committed, {}}).value();
    parts.acks.add(kPeer.node, commit::Acknowledged{tid}, lsn);
    return lsn;
}

TEST_P(AckQueueTest, SendsOnlyWhatAnotherForceHasMadeDurable) {
    Parts& parts = reopen();
    const Tid first{kPeer, 1}, second{kPeer, 2};
    const Lsn lsn = log_and_acknowledge(parts, first);
    parts.acks.send_durable();
    EXPECT_TRUE(parts.transport.sent.empty());
    must(parts.log.force(lsn));
    log_and_acknowledge(parts, second);
    parts.acks.send_durable();
    parts.acks.send_durable();
    EXPECT_EQ(parts.transport.sent, std::vector{first});
}

TEST_P(AckQueueTest, ForcesTheLogItselfAfterADelay) {
    Parts& parts = reopen();
    for (uint64_t round = 1; round <= 2; ++round) {
        log_and_acknowledge(parts, {kPeer, 2 * round});
        const Lsn last = log_and_acknowledge(parts, {kPeer, 2 * round + 1});
        EXPECT_EQ(parts.executor.scheduled(), 1u);
        parts.executor.advance(AckQueue::kDelay);
        EXPECT_GT(parts.log.durable(), last);
        EXPECT_EQ(parts.transport.sent.size(), 2 * round);
    }
}

TEST_P(AckQueueTest, DoesNotForceWhileOtherForcesKeepComing) {
    Parts& parts = reopen();
    Lsn last = log_and_acknowledge(parts, {kPeer, 1});
    for (uint64_t sequence = 2; sequence <= 6; ++sequence) {
        must(parts.log.force(last));
        last = log_and_acknowledge(parts, {kPeer, sequence});
        parts.acks.send_durable();
        parts.executor.advance(AckQueue::kDelay / 2);
        EXPECT_EQ(parts.transport.sent.size(), sequence - 1);
    }
    parts.executor.advance(AckQueue::kDelay / 2);
    EXPECT_EQ(parts.transport.sent.size(), 6U);
}

TEST_P(AckQueueTest, SendsNothingIfTheForceFails) {
    Parts& parts = reopen();
    must(parts.log.pool().log().close());
    parts.acks.add(kPeer.node, commit::Acknowledged{{kPeer, 1}}, Lsn{1 << 20});
    parts.acks.flush();
    EXPECT_TRUE(parts.transport.sent.empty());
}

TEST(AckQueue, NeedsNoLogForAnAcknowledgementWithoutARecord) {
    Parts parts;
    parts.acks.add(kPeer.node, commit::Acknowledged{{kPeer, 1}}, {});
    parts.acks.flush();
    EXPECT_EQ(parts.transport.sent.size(), 1u);
}

}  // namespace
}  // namespace cinnabar::node::parts_test

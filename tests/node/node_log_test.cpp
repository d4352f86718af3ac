// Tests the ownership of a pool, reserved space, and which records survive a release.
#include "node/log/node_log.hpp"

#include "parts.hpp"

namespace cinnabar::node::parts_test {
namespace {

class NodeLogTest : public PartsOnPool {};
INSTANTIATE_TEST_SUITE_P(Node, NodeLogTest, in_memory(), log_test::medium_name);

// Appends outcomes of local transactions. Returns false if the log is full.
bool append_dead_records(NodeLog& log, uint64_t count) {
    for (uint64_t i = 1; i <= count; ++i)
        if (!log.append(commit::Decided{{kSelf, i}, Outcome::committed, {}})) return false;
    return true;
}

// Releases the log past all that it holds now. Relocation spares the newer half, so this repeats.
void turn_over(NodeLog& log) {
    const Lsn end = log.appended();
    for (int round = 0; round < 3; ++round) {
        append_dead_records(log, 3000);
        must(log.make_durable());
        must(log.release());
    }
    EXPECT_GT(log.pool().stream().low_water(), end);
}

bool is_in_log(NodeLog& log, Lsn origin) {
    return log.pool().stream().locate(origin).has_value();
}

TEST_P(NodeLogTest, APoolBelongsToOneNodeAndCountsItsIncarnations) {
    EXPECT_EQ(code_of(NodePool::claim(open(), {0})), Errc::invalid_argument);
    EXPECT_EQ(must(NodePool::claim(open(), {7})).life(), (NodeLife{{7}, 1}));
    EXPECT_EQ(code_of(NodePool::claim(open(), {8})), Errc::invalid_argument);
    EXPECT_TRUE(must(NodePool::inspect(open(read_only()), {7})).is_read_only());
    EXPECT_EQ(must(NodePool::claim(open(), {7})).life().incarnation, 2u);
    const NodePool restored = must(NodePool::claim(open(), {7}, true, 100));
    EXPECT_EQ(restored.life().incarnation, 101u);
    EXPECT_EQ(restored.restored(), 100u);
    EXPECT_TRUE(restored.participant_rows().empty());
}

TEST_P(NodeLogTest, RelocatesARecordUntilItIsSupersededOrForgotten) {
    NodeLog& log = reopen().log;
    const Tid in_doubt{kPeer, 1}, decided{kPeer, 2}, forgotten{kPeer, 3};
    const Lsn live = log.append(prepared(in_doubt)).value();
    const Lsn superseded = log.append(prepared(decided)).value();
    const Lsn dropped = log.append(prepared(forgotten)).value();
    const Lsn unacknowledged =
        log.append(commit::Decided{{kSelf, 9999}, Outcome::committed, {{kPeer, true}}}).value();
    EXPECT_TRUE(log.append(commit::Decided{decided, Outcome::aborted, {}}));
    log.forget(forgotten);
    turn_over(log);
    EXPECT_TRUE(is_in_log(log, live));
    EXPECT_TRUE(is_in_log(log, unacknowledged));
    EXPECT_FALSE(is_in_log(log, superseded));
    EXPECT_FALSE(is_in_log(log, dropped));
}

TEST_P(NodeLogTest, MetadataIsDurableAndLivesUntilItIsDropped) {
    NodeLog& log = reopen().log;
    const std::vector<std::byte> payload = log_test::pattern(1, 40);
    const Lsn dropped = must(log.add_metadata(kAddress, payload));
    const Lsn kept = must(log.add_metadata(kAddress, payload));
    EXPECT_GT(log.durable(), kept);
    log.drop_metadata(dropped);
    turn_over(log);
    EXPECT_TRUE(is_in_log(log, kept));
    EXPECT_FALSE(is_in_log(log, dropped));
    EXPECT_EQ(log.metadata(kAddress), (std::map<Lsn, std::vector<std::byte>>{{kept, payload}}));
    EXPECT_TRUE(log.metadata(kBreadcrumb).empty());
}

TEST_P(NodeLogTest, APreparedTransactionCanLogItsOutcomeInAFullLog) {
    Parts& parts = reopen();
    NodeLog& log = parts.log;
    const Tid tid{kPeer, 1};
    EXPECT_TRUE(log.append(prepared(tid)));
    EXPECT_FALSE(append_dead_records(log, 1'000'000));
    EXPECT_FALSE(log.append(prepared({kPeer, 2})));
    EXPECT_TRUE(log.append(commit::Resolved{tid, kPeer, kSelf, Outcome::aborted}));
    EXPECT_TRUE(log.append(commit::Decided{tid, Outcome::aborted, {}}));

    // The full log has scheduled one release, which makes space again.
    must(log.make_durable());
    EXPECT_EQ(parts.executor.scheduled(), 1u);
    parts.executor.advance(milliseconds(50));
    EXPECT_TRUE(append_dead_records(log, 1));
}

TEST_P(NodeLogTest, AReleaseIsDueAfterTwoSegments) {
    NodeLog& log = reopen().log;
    must(log.release());
    append_dead_records(log, 100);
    EXPECT_FALSE(log.is_release_due({kSelf, 1}));
    append_dead_records(log, 3000);
    EXPECT_TRUE(log.is_release_due({kSelf, 1}));
    log.release_if_due();
    EXPECT_FALSE(log.is_release_due({kSelf, 1}));
}

}  // namespace
}  // namespace cinnabar::node::parts_test

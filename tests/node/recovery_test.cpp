// Tests the two passes of recovery on logs that the parts have written, including checkpoints.
#include "node/log/recovery.hpp"

#include "parts.hpp"

namespace cinnabar::node::parts_test {
namespace {

class RecoveryTest : public PartsOnPool {};
INSTANTIATE_TEST_SUITE_P(Node, RecoveryTest, in_memory(), log_test::medium_name);

using Replayed = std::vector<std::pair<Tid, Outcome>>;

Result<RecoveredState> analyse(Parts& parts) {
    return recover(parts.log.pool(), parts.table.options(), parts.reporter);
}

void analyse_and_replay(Parts& parts) {
    RecoveredState state = must(analyse(parts));
    parts.table.restore(std::move(state.machine));
    for (const auto& [tid, record] : state.live_records) parts.table.open_branch(tid);
    must(replay(state.history, parts.participants, parts.table, parts.log));
}

TEST_P(RecoveryTest, ReturnsWhatTheManagersRecordsDescribe) {
    const Tid in_doubt{kPeer, 1}, aborted{kPeer, 2}, committed{kSelf, 1};
    NodeLog& log = reopen().log;
    const Lsn vote = log.append(prepared(in_doubt)).value();
    log.append(prepared(aborted));
    log.append(commit::Decided{aborted, Outcome::aborted, {}});
    log.append(commit::Decided{committed, Outcome::committed, {}});
    log.append_reason(in_doubt, "ticket 7");
    log.drop_metadata(must(log.add_metadata(kAddress, log_test::pattern(1, 8))));
    const Lsn kept = must(log.add_metadata(kAddress, log_test::pattern(2, 8)));

    const RecoveredState state = must(analyse(reopen()));
    EXPECT_EQ(state.machine.transactions().size(), 1u);
    EXPECT_EQ(state.live_records.size(), 1u);
    EXPECT_EQ(state.live_records.at(in_doubt).origin, vote);
    EXPECT_EQ(state.operator_reasons.at(in_doubt), "ticket 7");
    EXPECT_EQ(state.metadata.size(), 1u);
    EXPECT_TRUE(state.metadata.contains(kept));
    EXPECT_EQ(must(state.outcomes.of(committed).lookup(committed, {})), Outcome::committed);
    EXPECT_TRUE(state.outcomes.of(aborted).has_logged_outcome(aborted));
}

TEST_P(RecoveryTest, ContradictoryOutcomesAreAnError) {
    NodeLog& log = reopen().log;
    log.append(commit::Decided{{kPeer, 1}, Outcome::committed, {}});
    log.append(commit::Decided{{kPeer, 1}, Outcome::aborted, {}});
    must(log.make_durable());
    EXPECT_EQ(code_of(analyse(reopen())), Errc::corrupt);
}

TEST_P(RecoveryTest, AMalformedRecordIsAnError) {
    must(reopen().log.add_metadata(kDropped, log_test::pattern(1, 3)));
    EXPECT_EQ(code_of(analyse(reopen())), Errc::corrupt);
}

TEST_P(RecoveryTest, ReplayPresumesAbortUnlessAVoteNamesTheParticipant) {
    const Tid committed{kSelf, 1}, unfinished{kSelf, 2}, in_doubt{kPeer, 1}, unnamed{kPeer, 2};
    Scripted before("a"), after("a");
    Parts& writer = reopen({&before});
    const ServiceId id = writer.participants.ids().at(0);
    for (const Tid& tid : {committed, unfinished, in_doubt, unnamed})
        must(writer.participant_log.append(tid, id, log_test::pattern(1, 8), 0));
    writer.log.append(commit::Decided{committed, Outcome::committed, {}});
    writer.log.append(prepared(in_doubt, {id}));
    writer.log.append(prepared(unnamed));
    must(writer.log.make_durable());

    Parts& parts = reopen({&after});
    analyse_and_replay(parts);
    const Replayed expected{{committed, Outcome::committed},
                            {unfinished, Outcome::aborted},
                            {in_doubt, Outcome::undecided},
                            {unnamed, Outcome::aborted}};
    EXPECT_EQ(after.replayed, expected);
    int undoable = 0;
    must(parts.participant_log.read_back(in_doubt, id, [&](const Written&) { ++undoable; }));
    EXPECT_EQ(undoable, 1);
}

TEST_P(RecoveryTest, ACheckpointReplacesAllRecordsButThoseOfOpenTransactions) {
    const Tid covered{kSelf, 100};
    const std::vector<std::byte> bytes = log_test::pattern(1, 8);
    Scripted before("a"), after("a");
    Parts& writer = reopen({&before});
    const ServiceId id = writer.participants.ids().at(0);
    Actions actions;
    const Tid open{writer.table.options().self, 1};
    writer.stepper.step(commit::Begin{open}, actions);
    Participation& part = writer.table.branch(open).participation_of(id);
    part.begin_enlistment(writer.log);
    const Lsn origin = must(writer.participant_log.append(open, id, bytes, 0));
    part.end_enlistment();
    part.add_record(origin, bytes.size());
    must(writer.participant_log.append(covered, id, bytes, 0));
    EXPECT_EQ(code_of(writer.checkpoints.write(id, bytes, {&covered, 1})), Errc::invalid_argument);
    must(writer.checkpoints.write(id, bytes, {&open, 1}));
    EXPECT_GT(writer.log.pool().low_water_of(id), origin);

    analyse_and_replay(reopen({&after}));
    EXPECT_EQ(after.checkpoint, bytes);
    EXPECT_EQ(after.replayed, (Replayed{{open, Outcome::aborted}}));
}

}  // namespace
}  // namespace cinnabar::node::parts_test

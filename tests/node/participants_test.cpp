// Tests the registration of participants, the calls into them, and the checks of their votes.
#include "node/participants/participants.hpp"

#include <stdexcept>

#include "parts.hpp"

namespace cinnabar::node::parts_test {
namespace {

class ParticipantsTest : public PartsOnPool {};
INSTANTIATE_TEST_SUITE_P(Node, ParticipantsTest, in_memory(), log_test::medium_name);

TEST(Participants, RejectsServicesThatCannotTakePart) {
    const auto registers = [](std::vector<Service*> services) {
        return Parts({}, std::move(services)).participants.register_all().has_value();
    };
    Scripted first("a", Keeps::nothing), twin("a", Keeps::nothing), fresh("b", Keeps::nothing);
    Scripted reserved_name("node 1", Keeps::nothing), needs_log("c");
    EXPECT_FALSE(registers({nullptr}));
    EXPECT_FALSE(registers({&first, &twin}));
    EXPECT_FALSE(registers({&reserved_name}));
    EXPECT_FALSE(registers({&needs_log}));
    EXPECT_TRUE(registers({&fresh}));
    EXPECT_FALSE(registers({&fresh}));
}

TEST_P(ParticipantsTest, AParticipantWithRecordsKeepsItsIdAcrossRestarts) {
    Scripted a("a"), b("b"), b_again("b");
    const Participants& before = reopen({&a, &b}).participants;
    const ServiceId id_of_a = before.ids().at(0), id_of_b = before.ids().at(1);
    EXPECT_FALSE(before.is_any_absent());

    const Participants& after = reopen({&b_again}).participants;
    EXPECT_EQ(after.find(id_of_b), &b_again);
    EXPECT_EQ(after.find(id_of_a), nullptr);
    EXPECT_TRUE(after.is_any_absent());
    EXPECT_EQ(after.ask({{kPeer, 1}, id_of_a, 1}, nullptr).value().vote, Vote::recoverable);
    after.notify({{kPeer, 1}, id_of_a, Ending::committed});
}

TEST_P(ParticipantsTest, AnExceptionBecomesAnAlarm) {
    Scripted service("a");
    Parts& parts = reopen({&service});
    const Actions::Prepare prepare{{kSelf, 1}, parts.participants.ids().at(0), 1};
    EXPECT_FALSE(parts.participants.ask(prepare, nullptr).value().is_overruled);
    service.on_vote = [] { return std::nullopt; };
    EXPECT_FALSE(parts.participants.ask(prepare, nullptr));

    service.on_vote = []() -> Vote { throw std::runtime_error("no disk"); };
    service.on_end = [](Ending) { throw 1; };
    EXPECT_TRUE(parts.participants.ask(prepare, nullptr).value().is_overruled);
    parts.participants.notify({prepare.tid, prepare.service, Ending::aborted});
    EXPECT_EQ(parts.reporter.alarms(), 2u);
    EXPECT_TRUE(contains(parts.alarms.at(0), "no disk"));
}

TEST_P(ParticipantsTest, OverrulesAVoteThatContradictsTheRecords) {
    Scripted logging("logging"), plain("plain", Keeps::nothing);
    const Participants& participants = reopen({&logging, &plain}).participants;
    const ServiceId with_log = participants.ids().at(0), without = participants.ids().at(1);
    const auto check = [&](ServiceId id, Vote vote, bool has_records, bool may_defer = false) {
        commit::VoteGiven given{{kSelf, 1}, id, 1, vote};
        if (participants.check_vote(given, has_records, may_defer))
            return std::string(given.is_overruled ? "alarm" : "alarm, but accepted");
        return std::string(given.is_overruled ? "overruled" : "accepted");
    };
    EXPECT_EQ(check(with_log, Vote::recoverable, true), "accepted");
    EXPECT_EQ(check(with_log, Vote::read_only, false), "accepted");
    EXPECT_EQ(check(with_log, Vote::read_only, true), "alarm");
    EXPECT_EQ(check(with_log, Vote::volatile_state, true), "alarm");
    EXPECT_EQ(check(with_log, Vote::only_locks, true), "alarm");
    EXPECT_EQ(check(with_log, Vote::none, false), "alarm");
    EXPECT_EQ(check(with_log, Vote::none, false, true), "accepted");
    EXPECT_EQ(check(with_log, Vote::abort, true), "overruled");
    EXPECT_EQ(check(without, Vote::abort, false), "accepted");
    EXPECT_EQ(check(without, Vote::recoverable, false), "alarm");
}

}  // namespace
}  // namespace cinnabar::node::parts_test

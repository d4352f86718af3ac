// What every decision register must do. It is instantiated for the one in memory and for etcd.
//
// The register under test has meet(), receive() and is_owing(), as commit::DecisionRegister has.
#pragma once

#include <gtest/gtest.h>

#include <vector>

#include "commit/protocol.hpp"

namespace cinnabar::commit::contract {

inline constexpr NodeLife kLife1{{1}, 1}, kLife2{{1}, 2}, kLife3{{1}, 3};
inline constexpr NodeLife kVoter{{2}, 1}, kOtherVoter{{3}, 1};
inline constexpr Tid kFirst{kLife1, 1}, kSecond{kLife1, 2};

template <class Register>
class RegisterContract : public testing::Test {
  protected:
    Outcome commit(const Tid& tid, const std::vector<Debt>& acks = {{kVoter, true}}) {
        return outcome_in(decisions.receive(kLife1, Decide{tid, kLife1, acks}));
    }
    Outcome inquire(const Tid& tid, const NodeLife& coordinator = kLife1) {
        return outcome_in(decisions.receive(kVoter, Inquiry{tid, coordinator, true}));
    }
    static Outcome outcome_in(const std::optional<Message>& answer) {
        const auto* ended = answer ? std::get_if<Ended>(&*answer) : nullptr;
        return ended == nullptr ? Outcome::undecided : ended->outcome;
    }

    Register decisions;
};
TYPED_TEST_SUITE_P(RegisterContract);

TYPED_TEST_P(RegisterContract, TheFirstWriteWins) {
    this->decisions.meet(kLife1);
    EXPECT_EQ(this->commit(kFirst), Outcome::committed);
    EXPECT_EQ(this->inquire(kFirst), Outcome::committed);
    EXPECT_EQ(this->commit(kFirst), Outcome::committed);
    EXPECT_EQ(this->inquire(kSecond), Outcome::aborted);
    this->decisions.meet(kLife1);  // The same process reconnects.
    EXPECT_EQ(this->commit(kSecond), Outcome::aborted);
    EXPECT_EQ(this->inquire(kSecond), Outcome::aborted);
}

TYPED_TEST_P(RegisterContract, AnEarlierIncarnationIsFenced) {
    this->decisions.meet(kLife1);
    EXPECT_EQ(this->commit(kSecond), Outcome::committed);
    this->decisions.meet(kLife2);
    EXPECT_EQ(this->commit(kFirst), Outcome::undecided);
    EXPECT_EQ(this->inquire(kFirst), Outcome::aborted);
    EXPECT_EQ(this->inquire(kSecond), Outcome::committed);
}

// The node decided in its own log during the second incarnation.
TYPED_TEST_P(RegisterContract, AnUnregisteredIncarnationGetsNoOutcome) {
    this->decisions.meet(kLife1);
    this->decisions.meet(kLife3);
    EXPECT_EQ(this->inquire(kFirst, kLife1), Outcome::aborted);
    EXPECT_EQ(this->inquire(kFirst, kLife2), Outcome::undecided);
    EXPECT_EQ(this->inquire(kFirst, {{9}, 1}), Outcome::undecided);
}

TYPED_TEST_P(RegisterContract, AnEarlierIncarnationCannotRegister) {
    EXPECT_TRUE(this->decisions.meet(kLife2));
    EXPECT_FALSE(this->decisions.meet(kLife1));
    EXPECT_TRUE(this->decisions.meet(kLife2));
}

// An operator has made the coordinator forget one participant between the two requests.
TYPED_TEST_P(RegisterContract, TheNextIncarnationGetsTheLastPendingAcks) {
    this->decisions.meet(kLife1);
    this->commit(kFirst, {{kVoter, true}, {kOtherVoter, false}});
    this->commit(kFirst, {{kOtherVoter, false}});
    const auto reminders = this->decisions.meet(kLife2);
    ASSERT_EQ(reminders.value().size(), 1u);
    EXPECT_EQ(reminders->front().tid, kFirst);
    EXPECT_EQ(reminders->front().coordinator, kLife1);
    EXPECT_EQ(reminders->front().owed, (std::vector<Debt>{{kOtherVoter, false}}));
    EXPECT_TRUE(this->decisions.is_owing());
    this->decisions.receive(kLife2, Acknowledged{kFirst});
    EXPECT_FALSE(this->decisions.is_owing());
}

// The key of node 10 begins like that of node 1.
TYPED_TEST_P(RegisterContract, ANodeIsRemindedOfItsOwnCommitsOnly) {
    const NodeLife ten{{10}, 1};
    this->decisions.meet(ten);
    this->decisions.receive(ten, Decide{{ten, 1}, ten, {{kVoter, true}}});
    EXPECT_TRUE(this->decisions.meet(kLife1).value().empty());
    EXPECT_EQ(this->decisions.meet(ten).value().size(), 1u);
}

REGISTER_TYPED_TEST_SUITE_P(RegisterContract, TheFirstWriteWins, AnEarlierIncarnationIsFenced,
                            AnUnregisteredIncarnationGetsNoOutcome,
                            AnEarlierIncarnationCannotRegister,
                            TheNextIncarnationGetsTheLastPendingAcks,
                            ANodeIsRemindedOfItsOwnCommitsOnly);

}  // namespace cinnabar::commit::contract

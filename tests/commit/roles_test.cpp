// Roles: the naming of the coordinator, and the hand-over of ownership.
#include "commit/roles.hpp"

#include "part_fixture.hpp"

namespace cinnabar::commit {
namespace {

using RolesTest = PartTest;

TEST_F(RolesTest, TheCoordinatorIsNamedOnce) {
    Roles roles(kSecond, {});
    EXPECT_FALSE(roles.is_coordinator(kSelf));
    EXPECT_TRUE(roles.adopt_coordinator(kSecond));
    EXPECT_FALSE(roles.adopt_coordinator(kSecondRestarted));
    EXPECT_EQ(roles.coordinator(), kSecond);
}

TEST_F(RolesTest, AnOwnerCollectsVotesUntilItNominatesACallee) {
    options.can_coordinate = false;
    Roles roles(options);
    EXPECT_FALSE(roles.coordinator_for_call(kThird, false));
    EXPECT_TRUE(roles.is_coordinator(kSelf));
    EXPECT_EQ(roles.coordinator_for_call(kSecond, true), kSecond);
    EXPECT_FALSE(roles.is_coordinator(kSelf));
}

TEST_F(RolesTest, OnlyTheOwnerNominates) {
    EXPECT_FALSE(Roles(kThird, {}).coordinator_for_call(kSecond, true));
}

TEST_F(RolesTest, OthersLearnOfTheNomineeAfterItHasReplied) {
    options.can_coordinate = false;
    Roles roles(options);
    roles.coordinator_for_call(kSecond, true);
    roles.on_reply(kThird);
    EXPECT_FALSE(roles.coordinator_for_call(kThird, true));
    EXPECT_DEATH(roles.hand_over(kThird, step), "check failed");
    roles.on_reply(kSecond);
    EXPECT_EQ(roles.coordinator_for_call(kThird, true), kSecond);
}

TEST_F(RolesTest, OwnershipCanReturnAndALateHandOverIsIgnored) {
    Roles roles(options);
    const HandedOver away = roles.hand_over(kSecond, step);
    EXPECT_EQ(away.owner, kSecond);
    EXPECT_FALSE(roles.is_owned_here());
    EXPECT_TRUE(roles.is_former_owner(kSelf));

    const HandedOver back{tid, kSelf, kSelf, {kSelf, kSecond}};
    EXPECT_TRUE(roles.on_hand_over(back, kSelf));
    EXPECT_FALSE(roles.on_hand_over(back, kSelf));
    EXPECT_FALSE(roles.on_hand_over(away, kSelf));
    EXPECT_TRUE(roles.is_owned_here());
    EXPECT_EQ(roles.owner(), kSelf);
}

}  // namespace
}  // namespace cinnabar::commit

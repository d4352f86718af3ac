// Tests the limit for each client, the choice of a Backlog, draining, and the counting of refusals.
#include "node/remote/admission.hpp"

#include "parts.hpp"

namespace cinnabar::node::parts_test {
namespace {

std::optional<Errc> rejection_of(Admission& admission, NodeId client) {
    BacklogPlace place;
    const auto rejection = admission.try_open(client, {}, place);
    return rejection ? std::optional(rejection->code) : std::nullopt;
}

TEST(Admission, LimitsEachClientSeparately) {
    Parts parts;
    EXPECT_FALSE(rejection_of(parts.admission, {2}));
    EXPECT_FALSE(rejection_of(parts.admission, {2}));
    EXPECT_EQ(rejection_of(parts.admission, {2}), Errc::over_limit);
    EXPECT_FALSE(rejection_of(parts.admission, {3}));
    parts.admission.on_closed({2}, {}, {});
    EXPECT_FALSE(rejection_of(parts.admission, {2}));
}

TEST(Admission, ALimitOfZeroIsNoLimit) {
    Parts parts;
    Admission unlimited(kSelf.node, 0, parts.executor, parts.reporter);
    EXPECT_FALSE(rejection_of(unlimited, {2}));
    EXPECT_FALSE(rejection_of(unlimited, {2}));
}

// Each call leaves nothing behind. It returns the call's pass, or 0 if no Backlog counts it.
uint32_t pass_of(Admission& admission, uint64_t sequence, uint32_t number, const char* method) {
    const Tid tid{{{2}, 1}, sequence};
    BacklogPlace place;
    EXPECT_FALSE(admission.try_open({2}, {tid, method, {}, milliseconds(1000), number}, place));
    admission.on_closed({2}, tid, place);
    return place.backlog == nullptr ? 0 : place.ticket.passes.count;
}

TEST(Admission, ATransactionCountsOnlyForTheMethodOfItsFirstCall) {
    Parts parts;
    EXPECT_EQ(pass_of(parts.admission, 1, 1, "look_up"), 1u);
    EXPECT_EQ(pass_of(parts.admission, 2, 1, "work"), 1u);
    EXPECT_EQ(pass_of(parts.admission, 1, 2, "work"), 0u);
    EXPECT_EQ(pass_of(parts.admission, 2, 2, "work"), 2u);
    EXPECT_EQ(pass_of(parts.admission, 1, 3, "look_up"), 2u);
    EXPECT_EQ(pass_of(parts.admission, 1, 4, "look_up"), 3u);
}

TEST(Admission, AddsUpTheStaysOfATransactionWithoutTheTimeBetweenThem) {
    Parts parts;
    const Tid tid{{{2}, 1}, 1};
    for (uint32_t number = 1; number <= 3; ++number) {
        BacklogPlace place;
        ASSERT_FALSE(parts.admission.try_open(
            {2}, {tid, "work", parts.executor.now(), milliseconds(1000), number}, place));
        EXPECT_NEAR(place.ticket.passes.stayed.count(), 0.1 * (number - 1), 1e-6);
        parts.executor.advance(milliseconds(100));
        parts.admission.on_closed({2}, tid, place);
        parts.executor.advance(milliseconds(50));
    }
}

TEST(Admission, HundredsOfTransactionsCanBeBetweenTwoCalls) {
    Parts parts;
    for (uint64_t sequence = 1; sequence <= 10'000; ++sequence)
        ASSERT_EQ(pass_of(parts.admission, sequence, 1, "work"), 1u);
    for (uint64_t sequence = 9'700; sequence <= 10'000; ++sequence)
        ASSERT_EQ(pass_of(parts.admission, sequence, 2, "work"), 2u) << sequence;
    EXPECT_EQ(pass_of(parts.admission, 1, 2, "work"), 0u);
}

TEST(Admission, DrainingRejectsEveryClientAndIsAnnouncedOnce) {
    Parts parts;
    parts.admission.start_draining();
    parts.admission.start_draining();
    EXPECT_EQ(parts.notices.size(), 1u);
    EXPECT_EQ(rejection_of(parts.admission, {2}), Errc::unavailable);
    NodeCounters counters;
    parts.admission.report(counters);
    EXPECT_TRUE(counters.is_draining);
}

TEST(Admission, CountsEveryRefusalAndLogsTenOfAKindEachSecond) {
    Parts parts;
    const auto refuse = [&](Refused why) {
        EXPECT_EQ(parts.admission.refuse(why, Errc::permission, "no").value().code,
                  Errc::permission);
    };
    for (int i = 0; i < 25; ++i) refuse(Refused::identity);
    EXPECT_EQ(parts.notices.size(), 10u);
    refuse(Refused::malformed);
    EXPECT_EQ(parts.notices.size(), 11u);
    parts.executor.advance(milliseconds(1000));
    refuse(Refused::identity);
    EXPECT_EQ(parts.notices.size(), 12u);

    NodeCounters counters;
    parts.admission.report(counters);
    const NodeCounters::Counts expected{{"identity", 26}, {"malformed", 1}, {"stranger", 0},
                                        {"limit", 0},     {"draining", 0},  {"overload", 0}};
    EXPECT_EQ(counters.refused, expected);
}

}  // namespace
}  // namespace cinnabar::node::parts_test

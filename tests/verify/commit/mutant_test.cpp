// Whatever the protocol is made to do wrong, the simulation notices.
#include <gtest/gtest.h>

#include <map>

#include "../../commit/cluster.hpp"
#include "../../commit/machine_fixture.hpp"
#include "commit/mutant.hpp"
#include "commit/settle.hpp"
#include "verify/commit/campaign.hpp"

namespace cinnabar::cluster {
namespace {

constexpr uint64_t kSeedsMax = 10'000;

// Few seeds show these mutants, so their search begins at one that is known to.
uint64_t first_seed_of(commit::Mutant mutant) {
    using enum commit::Mutant;
    const std::map<commit::Mutant, uint64_t> known = {
        {abort_not_passed_on, 4628}, {abort_not_kept, 784}, {short_acks_not_awaited, 840}};
    return known.contains(mutant) ? known.at(mutant) : 1;
}

class Mutants : public testing::TestWithParam<commit::Mutant> {};

TEST_P(Mutants, AreNoticed) {
    commit::switched_on = GetParam();
    Simulator simulator;
    const SeedsReport report =
        run_seeds(in_turn(simulator), {.first = first_seed_of(GetParam()), .count = kSeedsMax});
    EXPECT_TRUE(report.failure) << "in " << report.runs << " runs";
    std::cout << report.failure.where << ": " << report.failure.what.substr(0, 200) << "\n";
}

std::vector<commit::Mutant> found_by_random_runs() {
    std::vector<commit::Mutant> mutants;
    for (size_t i = 1; i < commit::kMutantNames.size(); ++i)
        mutants.push_back(static_cast<commit::Mutant>(i));
    std::erase(mutants, commit::Mutant::restart_not_noticed);
    std::erase(mutants, commit::Mutant::forgotten_means_aborted);
    std::erase(mutants, commit::Mutant::named_early);
    std::erase(mutants, commit::Mutant::vote_not_withdrawn);
    std::erase(mutants, commit::Mutant::owner_not_told_first);
    std::erase(mutants, commit::Mutant::late_call_admitted);
    std::erase(mutants, commit::Mutant::short_vote_not_withdrawn);
    std::erase(mutants, commit::Mutant::short_calls_not_compared);
    return mutants;
}
std::string name_of(const testing::TestParamInfo<commit::Mutant>& mutant) {
    return std::string(commit::kMutantNames.at(static_cast<size_t>(mutant.param)));
}
INSTANTIATE_TEST_SUITE_P(Commit, Mutants, testing::ValuesIn(found_by_random_runs()), name_of);

// As a rule the caller has noticed that the node was gone, and dooms the transaction: the
// simulation takes tens of thousands of runs to find one where it has not. So the coordinator is
// asked itself: two nodes called a third, which restarted in between.
TEST(Mutant, RestartNotNoticed) {
    const NodeLife owner{{1}, 1}, other{{2}, 1}, before{{3}, 1}, after{{3}, 2};
    commit::CallSet one;
    one.insert(1);
    commit::Reports reports;
    reports.merge({.node = owner,
                   .serial = 1,
                   .vote = Vote::recoverable,
                   .made = {{other, one}, {before, one}}});
    reports.merge({.node = other,
                   .serial = 1,
                   .vote = Vote::recoverable,
                   .heard = {{owner, one}},
                   .made = {{after, one}}});
    reports.merge({.node = after, .serial = 1, .vote = Vote::recoverable, .heard = {{other, one}}});
    EXPECT_EQ(commit::settle(owner, reports).abort.reason, Reason::restarted);
    commit::switched_on = commit::Mutant::restart_not_noticed;
    EXPECT_TRUE(commit::settle(owner, reports).settled());  // and the work of a life is lost
}

// It does harm only where an operator commits what nobody has voted on. So the node's next life is
// asked what it knows.
TEST(Mutant, VoteNotWithdrawn) {
    using namespace commit;
    const NodeLife caller{{1}, 1}, voter{{2}, 1};
    const ServiceId service{1};
    const Tid tid{caller, 1};
    for (const auto mutant : {Mutant::none, Mutant::vote_not_withdrawn}) {
        switched_on = mutant;
        Ears ears;
        Machine machine{Options{.self = voter}}, next{Options{.self = {voter.node, 2}}};
        for (const uint32_t number : {1u, 2u}) {
            const CallTag call{tid, caller, voter, number, caller};
            machine.step(CallArrived{call, service}, ears);
            machine.step(HandlerLeft{call, service, EarlyVote::always}, ears);
            if (number == 1)
                machine.step(VoteGiven{tid, service, ears.question, Vote::recoverable}, ears);
        }
        for (const commit::Record& record : ears.records)
            next.step(Recovered{record, Lsn{64}}, ears);
        EXPECT_EQ(next.transactions().empty(), mutant == Mutant::none);
    }
}

// A client calls two nodes at once. One votes, is lost, and asks the other, which the call is yet
// to reach. That takes a rare delay, so it is this transaction again and again.
TEST(Mutant, NamedEarly) {
    Simulator simulator;
    Scenario scenario = small_scenarios().back().scenario;
    scenario.crashes = {{Time{} + microseconds(1700), {2}}};
    for (const auto mutant : {commit::Mutant::none, commit::Mutant::named_early}) {
        commit::switched_on = mutant;
        Report report;
        for (scenario.seed = 1; !report.wrong && scenario.seed <= 3000; ++scenario.seed)
            report = simulator.play(scenario);
        EXPECT_EQ(static_cast<bool>(report.wrong), mutant != commit::Mutant::none);
        std::cout << scenario.seed - 1 << " seeds: " << report.wrong.what << "\n";
    }
}

// The simulation cuts nobody off for so long that the coordinator gives him up. So it is done step
// by step: the voter without a log hears nothing until it asks.
TEST(Mutant, ForgottenMeansAborted) {
    using commit::Work;
    const Work callee{2, Vote::volatile_state, EarlyVote::always};
    const commit::Plan plan{.without_log = {2},
                            .work = {.node = 1, .vote = Vote::none, .calls = {callee}}};
    for (const auto mutant : {commit::Mutant::none, commit::Mutant::forgotten_means_aborted}) {
        commit::switched_on = mutant;
        commit::Cluster cluster(plan, {.deadlines = 1, .losses = 2});
        const auto act = [&](const std::string& verb, const std::string& words) {
            cluster.act(verb + " " + std::to_string(cluster.find(words).value()));
        };
        act("deliver", "call 1 from 1.1");
        act("deliver", "reply to call 1");
        cluster.act("sync 1");
        for (int i = 0; i < 2; ++i) {
            act("lose", "1.1 -> 2 committed");
            cluster.act("retry 1");
        }
        cluster.act("deadline 2");
        cluster.run();
        EXPECT_EQ(cluster.wrong().empty(), mutant == commit::Mutant::none) << cluster.wrong();
    }
}

// Random runs need thousands of seeds for a crash between an unlogged commit and its delivery.
TEST(Mutant, OwnerNotToldFirst) {
    const commit::Work callee{2, Vote::read_only, EarlyVote::off, ServiceClass::standard};
    const commit::Plan plan{.without_log = {1},
                            .work = {.node = 1, .vote = Vote::none, .calls = {callee}}};
    for (const auto mutant : {commit::Mutant::none, commit::Mutant::owner_not_told_first}) {
        commit::switched_on = mutant;
        commit::Cluster cluster(plan, {.crashes = 1, .losses = 1});
        for (const char* words : {"call 1 from", "reply to call 1", "-> 2 commit"})
            cluster.act("deliver " + std::to_string(cluster.find(words).value()));
        cluster.act("lose " + std::to_string(cluster.find("-> 1 committed").value()));
        cluster.act("crash 2 0");
        cluster.act("restart 2");
        cluster.run();
        EXPECT_EQ(cluster.result(), Outcome::aborted);
        EXPECT_EQ(cluster.wrong().empty(), mutant == commit::Mutant::none) << cluster.wrong();
    }
}

// The same holds for an abort that overtakes a call.
TEST(Mutant, LateCallAdmitted) {
    using namespace commit;
    const CallTag call{{kThere, 1}, kThere, kHere, 1, kThere};
    for (const auto mutant : {Mutant::none, Mutant::late_call_admitted}) {
        switched_on = mutant;
        Ears ears;
        Machine machine{Options{.self = kHere}};
        machine.step(Received{kThere, Ended{call.tid, Outcome::aborted, {}}}, ears);
        machine.step(CallArrived{call, kTable}, ears);
        EXPECT_EQ(machine.transactions().empty(), mutant == Mutant::none);
    }
}

}  // namespace
}  // namespace cinnabar::cluster

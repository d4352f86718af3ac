// All that can happen to a transaction, in every order: messages, forces, crashes with and without
// the records that were not forced, broken links, deadlines. And many larger ones at random.
#include <gtest/gtest.h>

#include <algorithm>
#include <cstdlib>
#include <random>
#include <string>
#include <unordered_set>

#include "cluster.hpp"

namespace cinnabar::commit {
namespace {

constexpr Vote kNone = Vote::none, kReadOnly = Vote::read_only, kRecoverable = Vote::recoverable;
constexpr EarlyVote kAsked = EarlyVote::off, kEarly = EarlyVote::always;

// What the search proves, the default build proves; under a sanitizer a part of it will do.
#ifdef __SANITIZE_ADDRESS__
constexpr size_t kStatesMax = 1000;
#else
constexpr size_t kStatesMax = SIZE_MAX;
#endif

class Explorer {
  public:
    Explorer(const Plan& plan, Faults faults) : plan_(plan), faults_(faults) {
        visit(Cluster(plan, faults));
    }

    size_t states() const { return seen_.size(); }
    // The way to the first state that is wrong, told anew; empty: there is none.
    std::string wrong() const {
        if (wrong_.empty()) return "";
        Cluster again(plan_, faults_);
        again.tell_story(true);
        for (const std::string& action : way_) again.act(action);
        if (again.wrong().empty()) again.settle_down();
        std::string out;
        for (const std::string& line : again.story()) out += line + "\n";
        return out;
    }

  private:
    bool is_wrong(const Cluster& cluster) {
        wrong_ = cluster.wrong();
        return !wrong_.empty();
    }

    void visit(const Cluster& cluster) {
        if (seen_.size() >= kStatesMax) return;
        if (!seen_.insert(std::hash<std::string>{}(cluster.state())).second) return;
        const std::vector<std::string> actions = cluster.actions();
        const auto is_fault = [](const std::string& action) {
            return action.starts_with("crash") || action.starts_with("cut") ||
                   action.starts_with("restore ") || action.starts_with("deadline") ||
                   action.starts_with("retry");
        };
        if (std::ranges::all_of(actions, is_fault)) {
            Cluster end = cluster;
            end.settle_down();
            if (is_wrong(end)) return;
        }
        for (const std::string& action : actions) {
            Cluster next = cluster;
            way_.push_back(action);
            next.act(action);
            if (is_wrong(next)) return;
            visit(next);
            if (!wrong_.empty()) return;
            way_.pop_back();
        }
    }

    const Plan plan_;
    const Faults faults_;
    std::unordered_set<size_t> seen_;
    std::vector<std::string> way_;
    std::string wrong_;
};

struct Case {
    const char* name;
    Plan plan;
    Faults faults;
    size_t states_min;  // so many there are: fewer, and something was not tried
};

void PrintTo(const Case& one, std::ostream* out) {
    *out << one.name;
}

constexpr Vote kLocks = Vote::only_locks;

std::vector<Case> cases() {
    const Work leaf{3, kRecoverable, kEarly}, asked{2};
    const Work chain{2, kRecoverable, kEarly, ServiceClass::two_phase, {leaf}};
    const Work between{2, kReadOnly, kEarly, ServiceClass::two_phase, {leaf}};
    const auto owner = [](std::vector<Work> calls, Vote vote = kNone) {
        return Work{1, vote, kAsked, ServiceClass::two_phase, std::move(calls)};
    };
    const Work back{2, kRecoverable, kEarly, ServiceClass::two_phase, {{1, kRecoverable, kEarly}}};
    const Faults crash{.crashes = 1}, two_crashes{.crashes = 2}, cut{.cuts = 1, .deadlines = 1};
    const Faults network{.repeats = 1, .losses = 1}, lossy{.cuts = 1, .losses = 3};
    const auto registered = [&](std::vector<Work> calls, Vote vote = kNone) {
        return Plan{.without_log = {}, .work = owner(std::move(calls), vote), .registers = true};
    };
    const auto handed_over = [&](std::vector<uint64_t> without_log, std::vector<Work> calls,
                                 Work heir) {
        heir.vote = kNone;
        return Plan{.without_log = std::move(without_log),
                    .work = owner(std::move(calls)),
                    .heirs = {heir}};
    };
    const Faults restored{.restores = 1}, restored_and_cut{.cuts = 1, .restores = 1};
    const Work reader{2, kLocks, kEarly}, far_reader{3, kLocks, kEarly};
    const Work readers{2, kLocks, kEarly, ServiceClass::two_phase, {far_reader}};
    return {
        {"ReadersTwoCrashes", {{}, owner({reader}, kLocks)}, two_crashes, 1500},
        {"ReadersCut", {{}, owner({reader}, kLocks)}, cut, 300},
        {"ReadersNetwork", {{}, owner({reader}, kLocks)}, network, 25},
        {"NestedReadersCrash", {{}, owner({readers})}, crash, 10000},
        {"NestedReadersCut", {{}, owner({readers})}, cut, 10000},
        {"ReadersOfAClientCrash", {{1}, owner({readers}, kLocks)}, crash, 4000},
        {"ReadersOfAClientCut", {{1}, owner({readers}, kLocks)}, cut, 8000},
        {"RegisteredReadersCrash", registered({reader}, kLocks), crash, 200},
        {"RegisteredReadersCut", registered({reader}, kLocks), cut, 500},
        {"AskedRestored", {{}, owner({asked})}, restored_and_cut, 5000},
        {"EarlyRestored", {{}, owner({{2, kRecoverable, kEarly}})}, restored_and_cut, 5000},
        {"ChainRestored", {{}, owner({chain})}, restored, 10000},
        {"WithoutLogRestored", {{1}, owner({chain})}, restored, 5000},
        {"CalledBackRestored", {{}, owner({back}, kRecoverable)}, restored_and_cut, 5000},
        {"RegisteredCrash", registered({asked}, kRecoverable), crash, 2700},
        {"RegisteredCut", registered({asked}, kRecoverable), cut, 3900},
        {"RegisteredNetwork", registered({asked}), network, 100},
        {"RegisteredTwoCrashes", registered({{2, kRecoverable, kEarly}}), two_crashes, 30000},
        {"HandedOverCrash", handed_over({}, {leaf}, {2}), crash, 100},
        {"HandedOverCut", handed_over({}, {leaf}, {2}), cut, 100},
        {"HandedOverByClientCrash", handed_over({1}, {asked}, {3, kNone}), crash, 100},
        {"HandedOverByClientCut", handed_over({1}, {asked}, {3, kNone}), cut, 100},
        {"AskedCrash", {{}, owner({asked})}, crash, 600},
        {"AskedNetwork", {{}, owner({asked})}, network, 70},
        {"EarlyTwoCrashes", {{}, owner({{2, kRecoverable, kEarly}})}, two_crashes, 10000},
        {"VolatileCrash", {{}, owner({{2, Vote::volatile_state, kEarly}})}, crash, 300},
        {"VolatileCut", {{}, owner({{2, Vote::volatile_state, kEarly}})}, cut, 300},
        {"ChainCut", {{}, owner({chain})}, cut, 10000},
        {"BetweenCrash", {{}, owner({between})}, crash, 5000},
        {"BetweenCut", {{}, owner({between})}, cut, 5000},
        {"WithoutLogCrash", {{1}, owner({chain})}, crash, 10000},
        {"WithoutLogCut", {{1}, owner({chain})}, cut, 10000},
        {"ForgottenCrash", {{2}, owner({{2, Vote::volatile_state, kEarly}})}, crash, 200},
        {"ForgottenCut", {{2}, owner({{2, Vote::volatile_state, kEarly}})}, lossy, 200},
        {"CalledBackCrash", {{}, owner({back}, kRecoverable)}, crash, 500},
        {"CalledBackCut", {{}, owner({back}, kRecoverable)}, cut, 1000},
        {"SlowCrash", {{}, owner({asked}, kRecoverable), false, true}, crash, 700},
        {"SlowCut", {{}, owner({chain}), false, true}, cut, 1000},
        {"AbortCrash", {{}, owner({chain}, kRecoverable), true}, crash, 1000},
    };
}

class Explore : public testing::TestWithParam<Case> {};

TEST_P(Explore, EveryOrderEndsWell) {
    const Explorer explorer(GetParam().plan, GetParam().faults);
    EXPECT_EQ(explorer.wrong(), "");
    EXPECT_GE(explorer.states(), std::min(GetParam().states_min, kStatesMax));
    std::printf("%zu states\n", explorer.states());
}

INSTANTIATE_TEST_SUITE_P(Commit, Explore, testing::ValuesIn(cases()),
                         [](const auto& one) { return one.param.name; });

// --- at random ----------------------------------------------------------------------------------
// Each node does the same whenever it is called.
struct RandomPlan {
    explicit RandomPlan(uint64_t seed) : random(seed), nodes(2 + random() % 4) {
        constexpr Vote votes[] = {kReadOnly,    Vote::volatile_state, kRecoverable,
                                  kRecoverable, kRecoverable,         Vote::abort};
        for (uint64_t node = 1; node <= nodes; ++node) {
            Work service{node, votes[random() % (random() % 8 == 0 ? 6 : 5)],
                         EarlyVote(random() % 3)};
            if (random() % 5 == 0) {
                service.role = ServiceClass(random() % 4);
                service.vote = kReadOnly;
            }
            // In a quarter of the plans, most participants that would prepare hold only locks.
            const bool prepares = service.vote != kReadOnly && service.vote != Vote::abort;
            if (seed % 4 == 0 && prepares && random() % 8 != 0) service.vote = kLocks;
            services.push_back(service);
        }
        plan.work = services.front();
        if (random() % 3 == 0) {
            plan.without_log.push_back(1);
            plan.work.vote = kNone;
        }
        if (random() % 6 == 0) plan.without_log.push_back(2);
        for (uint64_t calls = 1 + random() % 3; calls > 0; --calls)
            plan.work.calls.push_back(call(2));
        plan.aborts = random() % 8 == 0;
        plan.slow_votes = random() % 2 == 0;
        plan.registers = random() % 3 == 0;
        plan.parallel = random() % 3 == 0;
        plan.late = random() % 3 == 0;
        for (uint64_t heirs = random() % 6; heirs >= 4; --heirs) plan.heirs.push_back(call(1));
        if (plan.slow_votes)
            for (const Work& service : services) plan.joins.push_back({.calls = {service}});
        if (random() % 4 != 0)
            faults = {int(random() % 3), int(random() % 3), int(random() % 2),
                      int(random() % 3), int(random() % 3), int(random() % 4 == 0)};
        faults.joins = int(random() % 3);
        faults.dooms = int(random() % 8 == 0);
        faults.meets = plan.registers ? int(random() % 3) : 0;
        if (random() % 2 == 0) plan.tells_max = kPatient;
        if (random() % 5 == 0) plan.declines = {1};
    }

    // Then there is no reason to abort. (Two nodes without a log may find nobody who coordinates.)
    bool must_commit() const {
        const auto refuses = [](const Work& service) { return service.vote == Vote::abort; };
        return faults == Faults{.joins = faults.joins, .meets = faults.meets} && !plan.aborts &&
               std::ranges::none_of(services, refuses) && plan.without_log.empty() &&
               plan.declines.value == 0;
    }
    // Then nobody who lives is forgotten.
    bool is_patient() const { return plan.tells_max == kPatient && faults.restores == 0; }

    Work call(int depth) {
        Work work = services[random() % nodes];
        if (depth > 0)
            for (uint64_t calls = random() % 3; calls > 0; --calls)
                work.calls.push_back(call(depth - 1));
        return work;
    }

    static constexpr uint32_t kPatient = 300;
    std::mt19937_64 random;
    uint64_t nodes;
    std::vector<Work> services;
    Plan plan;
    Faults faults;
};

// One run; the story of it if something is wrong.
std::string run(uint64_t seed, bool telling, std::optional<Outcome>* result = nullptr) {
    RandomPlan chosen(seed);
    const bool must_commit = chosen.must_commit();
    Cluster cluster(chosen.plan, chosen.faults);
    cluster.tell_story(telling);
    for (int steps = 0; steps < 400 && cluster.wrong().empty(); ++steps) {
        const std::vector<std::string> actions = cluster.actions();
        if (actions.empty()) break;
        const auto is_usual = [](const std::string& action) {
            return action.starts_with("deliver") || action.starts_with("sync") ||
                   action.starts_with("answer");
        };
        size_t next = chosen.random() % actions.size();
        if (!is_usual(actions[next]) && chosen.random() % 4 != 0)
            next = chosen.random() % actions.size();
        cluster.act(actions[next]);
    }
    if (cluster.wrong().empty()) cluster.settle_down();
    if (result != nullptr) *result = cluster.result();
    std::string wrong = cluster.wrong();
    if (must_commit && !cluster.was_hasty() && cluster.result() != Outcome::committed)
        wrong = "nothing has failed, and it has not committed";
    if (chosen.is_patient() && cluster.has_lost_work())
        wrong = "it has committed, and somebody who lives was told that it is lost";
    if (wrong.empty()) return "";
    if (!telling) return run(seed, true);
    std::string out = "seed " + std::to_string(seed) + ": " + wrong + "\n";
    for (const std::string& line : cluster.story()) out += line + "\n";
    return out;
}

// CINNABAR_SEED begins with another seed, CINNABAR_RUNS makes more of them.
// A node gets a hand-over after it has refused the call that named it the coordinator.
TEST(RandomCommit, AnAbortedCoordinatorSendsItselfNothing) {
    std::optional<Outcome> result;
    EXPECT_EQ(run(3283986887, false, &result), "");
}

TEST(RandomCommit, EndsWell) {
    const char* seed = std::getenv("CINNABAR_SEED");
    const char* runs = std::getenv("CINNABAR_RUNS");
    const uint64_t first =
        seed != nullptr ? std::strtoull(seed, nullptr, 10) : std::random_device{}();
    const uint64_t count = runs != nullptr ? std::strtoull(runs, nullptr, 10) : 20000;
    uint64_t committed = 0, aborted = 0;
    for (uint64_t at = first; at < first + count; ++at) {
        std::optional<Outcome> result;
        ASSERT_EQ(run(at, false, &result), "") << "CINNABAR_SEED=" << at;
        committed += result == Outcome::committed;
        aborted += result == Outcome::aborted;
    }
    // Neither is rare.
    if (count >= 1000) {
        EXPECT_GT(committed, count / 10);
        EXPECT_GT(aborted, count / 10);
    }
    std::printf("from seed %llu: %llu committed, %llu aborted\n",
                static_cast<unsigned long long>(first), static_cast<unsigned long long>(committed),
                static_cast<unsigned long long>(aborted));
}

}  // namespace
}  // namespace cinnabar::commit

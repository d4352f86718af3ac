// A transaction behaves the same whether it stays on the local path, is in the state machine from
// its start, or is promoted at any call of a participant.
#include <array>
#include <random>
#include <set>

#include "actor.hpp"
#include "fixture.hpp"
#include "node/opening.hpp"

namespace cinnabar::node::parts_test {
namespace {

// One incarnation of a node. All of it runs in the calling thread.
class Scenario {
  public:
    Scenario(const std::filesystem::path& path, uint64_t seed, Promoted promotion)
        : random_(seed), promoting_(seed), promotion_(promotion) {
        NodeOptions options{.on_alarm = [this](const std::string& what) { alarms.insert(what); }};
        options.log.emulate = Emulate::cache_line;
        for (size_t index = 0; index < kRoles.size(); ++index) {
            Actor& actor = *actors_.emplace_back(std::make_unique<Actor>(index));
            actor.on_vote = [this, &actor](const Question& asked) { return vote(actor, asked); };
            actor.on_end = [this, &actor](Ending how) { called(actor, name_of(how)); };
            options.services.push_back(&actor);
        }
        manager_ = must(open_manager(path, options, {.executor = &executor_}));
    }

    void run_transaction() {
        Branch& branch = manager_->begin(kDeadline);
        tid_ = branch.tid;
        if (promotion_ == Promoted::at_begin) promote();
        for (uint64_t calls = random_() % 5; calls > 0; --calls)
            work(*actors_[random_() % (one_in(8) ? kRoles.size() : kRoles.size() - 1)]);
        std::optional<End> end;
        must(manager_->finish(branch, !one_in(6), [&](const End& heard) { end = heard; }));
        stayed_local += end && !manager_->machine().find(tid_) && !was_in_machine_;
        was_in_machine_ = false;
        do {
            for (const auto& [question, late] : std::exchange(late_votes_, {}))
                question.answer(late);
            executor_.advance({});
        } while (!late_votes_.empty());
        const End heard = end.value();
        trace.push_back(text_of(tid_) + " " + std::string(name_of(heard.outcome)) + " " +
                        text_of(heard.cause) + " " + std::to_string(heard.cost.forces()));
        EXPECT_EQ(must(manager_->outcome(tid_)), heard.outcome);
        EXPECT_TRUE(manager_->operations().transactions().empty());
        const NodeCounters counters = manager_->operations().counters();
        for (const uint64_t count : {counters.committed, counters.aborted, counters.forces})
            trace.push_back(std::to_string(count));
    }

    std::vector<std::string> states() const { return {actors_[0]->state, actors_[1]->state}; }

    std::vector<std::string> trace;
    std::multiset<std::string> alarms;
    uint64_t stayed_local = 0;

  private:
    bool one_in(uint64_t cases) { return random_() % cases == 0; }
    void promote() { manager_->driver().promotion().promote(tid_); }
    std::string next_record(Actor& actor) {
        std::string record = std::to_string(++records_) + ",";
        actor.pending[tid_] += record;
        return record;
    }

    void work(Actor& actor) {
        auto entered = actor.enter(tid_);
        trace.push_back(actor.name() + " enters " + std::to_string(int(code_of(entered))));
        if (!entered) return;
        if (actor.keeps_records && !one_in(3)) must(entered->append(bytes_of(next_record(actor))));
        if (one_in(40)) entered->doom();
        disturb();
    }

    // What other threads may do while a participant has control.
    void disturb() {
        was_in_machine_ |= manager_->machine().find(tid_) != nullptr;
        if (promotion_ == Promoted::in_callbacks && promoting_() % 6 == 0) promote();
        if (one_in(15)) actors_[random_() % kWithRecords]->write_checkpoint();
    }
    void called(const Actor& actor, std::string_view what) {
        trace.push_back(actor.name() + " " + std::string(what));
        disturb();
    }

    std::optional<Vote> vote(Actor& actor, const Question& question) {
        called(actor, "votes");
        if (one_in(30)) work(*actors_[random_() % kRoles.size()]);
        if (one_in(40)) executor_.advance(2 * kDeadline);
        while (actor.keeps_records && one_in(3)) {
            const std::string record = next_record(actor);
            const Bytes records[] = {bytes_of(record)};
            one_in(4) ? void(must(question.append(records[0]))) : must(question.attach(records));
            disturb();
        }
        if (one_in(40)) throw std::runtime_error("as planned");
        Vote given = one_in(2) ? Vote::read_only : Vote::volatile_state;
        if (actor.pending.contains(tid_)) given = Vote::recoverable;
        if (one_in(15)) given = static_cast<Vote>(random_() % 5);
        if (given == Vote::abort || !one_in(10)) return given;
        if (one_in(2))
            question.answer(given);
        else
            late_votes_.emplace_back(question, given);
        return {};
    }

    std::mt19937_64 random_, promoting_;
    const Promoted promotion_;
    Tid tid_;
    uint64_t records_ = 0;
    bool was_in_machine_ = false;
    std::vector<std::pair<Question, Vote>> late_votes_;
    ManualExecutor executor_;
    std::vector<std::unique_ptr<Actor>> actors_;
    std::unique_ptr<Manager> manager_;
};

using LocalPathTest = node_test::NodeTest;
INSTANTIATE_TEST_SUITE_P(Node, LocalPathTest, in_memory(), log_test::medium_name);

TEST_P(LocalPathTest, PromotionChangesNothingThatParticipantsOrOwnersSee) {
    const uint64_t seed = node_test::number_from("CINNABAR_SEED", 1);
    const uint64_t rounds = node_test::number_from("CINNABAR_TEST_FULL", 0) != 0 ? 1000 : 40;
    constexpr uint64_t kTransactions = 50;
    std::printf("CINNABAR_SEED=%lu\n", seed);
    const std::array pools{make_pool(0), make_pool(1), make_pool(2)};
    std::vector<std::string> states(kWithRecords);
    uint64_t stayed_local = 0;
    for (uint64_t round = 0; round < rounds; ++round) {
        Scenario local(pools[0], seed * rounds + round, Promoted::never);
        Scenario promoted(pools[1], seed * rounds + round, Promoted::at_begin);
        Scenario mixed(pools[2], seed * rounds + round, Promoted::in_callbacks);
        for (Scenario* scenario : {&local, &promoted, &mixed})
            ASSERT_EQ(scenario->states(), states) << "recovered in round " << round;
        for (uint64_t number = 0; number < kTransactions; ++number) {
            for (Scenario* scenario : {&local, &promoted, &mixed}) {
                scenario->trace.clear();
                scenario->run_transaction();
            }
            ASSERT_EQ(local.trace, promoted.trace) << "round " << round;
            ASSERT_EQ(mixed.trace, promoted.trace) << "round " << round;
        }
        ASSERT_EQ(local.alarms, promoted.alarms);
        ASSERT_EQ(mixed.alarms, promoted.alarms);
        states = promoted.states();
        stayed_local += local.stayed_local;
    }
    EXPECT_GT(stayed_local, rounds * kTransactions / 2);
}

TEST(CommitRecord, IsTheSameOnBothPaths) {
    const Tid tid{{{0x7123'4567'89AB}, 0xFEDC'BA98}, 0x7654'3210'1234};
    EXPECT_TRUE(std::ranges::equal(encode_commit(tid),
                                   encode(commit::Decided{tid, Outcome::committed, {}})));
}

}  // namespace
}  // namespace cinnabar::node::parts_test

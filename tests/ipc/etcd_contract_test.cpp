// The decision register in etcd: the contract that it shares with the one in memory, and its keys.
#include <map>
#include <memory>
#include <random>

#include "commit/decision_register.hpp"
#include "commit/describe.hpp"
#include "commit/register_contract.hpp"
#include "etcd_server.hpp"
#include "ipc/etcd/etcd_register.hpp"

namespace cinnabar::commit::contract {

using ipc::EtcdRegister;
using log_test::code_of;
using log_test::must;

// Gives each incarnation an EtcdRegister of its own, as if it were a process.
class InEtcd {
  public:
    InEtcd() { etcd.start_all(); }

    EtcdRegister& of(const NodeLife& life) {
        auto& process = processes_[life];
        if (process) return *process;
        process = std::make_unique<EtcdRegister>(*client_, "cinnabar", life);
        must(process->attach({}, false));
        return *process;
    }
    std::optional<std::vector<Decide>> meet(const NodeLife& life) {
        auto reminders = of(life).meet({.pool_token = 7, .since = life.incarnation});
        if (code_of(reminders) == Errc::already_exists) return {};
        return must(std::move(reminders));
    }
    std::optional<Message> receive(const NodeLife& from, const Message& message) {
        std::optional<Message> answer;
        const auto take = [&](NodeId, const Message& given) { answer = given; };
        std::vector<EtcdRegister::Question> questions;
        std::vector<Decide> decisions;
        std::vector<Tid> acknowledged;
        if (const auto* inquiry = std::get_if<Inquiry>(&message)) questions = {{*inquiry, {}}};
        if (const auto* decision = std::get_if<Decide>(&message)) decisions = {*decision};
        if (const auto* ack = std::get_if<Acknowledged>(&message)) acknowledged = {ack->tid};
        must(of(from).inquire(questions, take));
        (void)of(from).decide(decisions, acknowledged, take);  // A fenced node gets no answer.
        return answer;
    }
    bool is_owing() { return etcd.count_keys("cinnabar/commit/") > 0; }

    ipc_test::EtcdCluster etcd;

  private:
    static EtcdOptions with_patience(EtcdOptions options) {
        options.timeout = std::chrono::minutes(1);
        return options;
    }

    std::unique_ptr<ipc::EtcdClient> client_ =
        must(ipc::EtcdClient::make(with_patience(etcd.options())));
    std::map<NodeLife, std::unique_ptr<EtcdRegister>> processes_;
};

INSTANTIATE_TYPED_TEST_SUITE_P(Etcd, RegisterContract, InEtcd);

namespace {

std::string text_of_answer(const std::optional<Message>& answer) {
    return answer ? describe(*answer) : "no answer";
}

TEST(EtcdKeys, RandomRequestsGetTheAnswersOfTheRegisterInMemory) {
    const uint64_t seed = node_test::number_from("CINNABAR_SEED", std::random_device()());
    std::cout << "CINNABAR_SEED=" << seed << std::endl;
    std::mt19937_64 random(seed);
    InEtcd etcd;
    DecisionRegister memory;
    std::vector<NodeLife> met;
    NodeLife latest{{1}, 0};
    for (uint64_t step = 0; step < 400; ++step) {
        if (step % 80 == 0) {
            latest.incarnation += 1 + static_cast<uint32_t>(random() % 2);
            ASSERT_EQ(etcd.meet(latest).value().size(), memory.meet(latest).value().size());
            met.push_back(latest);
        }
        const NodeLife coordinator = random() % 4 == 0 ? met[random() % met.size()] : latest;
        const Tid tid{coordinator, 1 + random() % 30};
        const NodeLife guessed{{1}, coordinator.incarnation + (random() % 8 == 0 ? 100 : 0)};
        const std::vector<std::pair<NodeLife, Message>> requests = {
            {coordinator, Decide{tid, coordinator, {{kVoter, true}}}},
            {kVoter, Inquiry{tid, guessed, true}},
            {latest, Acknowledged{tid}}};
        const auto& [from, request] = requests[random() % requests.size()];
        // A coordinator acknowledges only what has committed.
        if (std::holds_alternative<Acknowledged>(request) &&
            std::ranges::count(memory.meet(latest).value(), tid, &Decide::tid) == 0)
            continue;
        ASSERT_EQ(text_of_answer(etcd.receive(from, request)),
                  text_of_answer(memory.receive(from, request)))
            << "step " << step << ": " << describe(request);
    }
}

TEST(EtcdKeys, ManyRequestsShareFewWrites) {
    InEtcd etcd;
    etcd.meet(kLife1);
    std::vector<Decide> decisions;
    std::vector<EtcdRegister::Question> questions;
    for (uint64_t i = 1; i <= 300; ++i) {
        decisions.push_back({{kLife1, i}, kLife1, {{kVoter, true}}});
        if (i % 2 == 0) questions.push_back({{{kLife1, i}, kLife1, true}, {}});
    }
    std::map<Tid, std::vector<Outcome>> answers;
    const auto take = [&](NodeId, const Message& answer) {
        answers[subject_of(answer)].push_back(std::get<Ended>(answer).outcome);
    };
    must(etcd.of(kVoter).inquire(questions, take));
    const uint64_t writes = etcd.of(kVoter).known().writes;
    std::vector<Tid> acknowledged;
    must(etcd.of(kLife1).decide(decisions, acknowledged, take));
    EXPECT_EQ(etcd.of(kLife1).known().writes, writes + 3);
    ASSERT_EQ(answers.size(), 300u);
    for (const auto& [tid, outcomes] : answers) {
        const bool was_asked = tid.sequence % 2 == 0;
        EXPECT_EQ(outcomes, was_asked ? std::vector(2, Outcome::aborted)
                                      : std::vector(1, Outcome::committed));
        if (was_asked) continue;
        acknowledged.push_back(tid);
        decisions.push_back({{kLife1, 1000 + tid.sequence}, kLife1, {{kVoter, true}}});
    }
    // Deletions fill the second request, and the rest wait for the next call.
    must(etcd.of(kLife1).decide(decisions, acknowledged, take));
    EXPECT_EQ(etcd.of(kLife1).known().writes, writes + 5);
    EXPECT_EQ(acknowledged.size(), 60u);
    must(etcd.of(kLife1).decide(decisions, acknowledged, take));
    EXPECT_EQ(etcd.etcd.count_keys("cinnabar/commit/1/"), 150u);
    EXPECT_EQ(etcd.etcd.count_keys("cinnabar/commit/1/1.1.10"), 50u);
}

// The copy of the register stands for a request that is delayed in the network.
TEST(EtcdKeys, ADelayedCommitCannotFollowTheDeletionOfItsAbortKey) {
    InEtcd etcd;
    etcd.meet(kLife1);
    EtcdRegister delayed = etcd.of(kLife1);
    etcd.receive(kVoter, Inquiry{kFirst, kLife1, true});
    etcd.receive(kVoter, Inquiry{kSecond, kLife1, true});
    must(etcd.of(kLife1).collect_aborts([](const Tid& tid) { return tid == kFirst; }));
    EXPECT_EQ(etcd.etcd.count_keys("cinnabar/abort/"), 1u);

    std::vector<Decide> decisions = {{kFirst, kLife1, {{kVoter, true}}}};
    std::vector<Tid> none;
    EXPECT_FALSE(delayed.decide(decisions, none, [](NodeId, const Message&) { FAIL(); }));
    EXPECT_FALSE(etcd.is_owing());
    const auto answer = etcd.receive(kLife1, Decide{kSecond, kLife1, {{kVoter, true}}});
    EXPECT_EQ(std::get<Ended>(answer.value()).outcome, Outcome::aborted);
}

}  // namespace
}  // namespace cinnabar::commit::contract

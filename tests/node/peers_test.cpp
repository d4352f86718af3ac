// Nodes of one process that call each other, with real threads and pools: what the simulation runs
// in one thread.
#include <atomic>
#include <condition_variable>
#include <deque>
#include <filesystem>
#include <functional>
#include <iostream>
#include <iterator>
#include <map>
#include <memory>
#include <mutex>
#include <thread>
#include <utility>

#include "doubtful.hpp"
#include "fixture.hpp"
#include "node/errors.hpp"

namespace cinnabar::node_test {
namespace {

class Site;

// Those that are there. What is sent to others is lost.
class Sites {
  public:
    void put(NodeId id, Site* site) {
        std::lock_guard lock(mutex_);
        sites_[id] = site;
    }
    void with(NodeId id, const std::function<void(Site&)>& call) {
        std::lock_guard lock(mutex_);
        if (Site* site = sites_[id]) call(*site);
    }

  private:
    std::mutex mutex_;
    std::map<NodeId, Site*> sites_;
};

// Brings everything at once, in a thread of the site that it is for.
class Wire final : public node::Transport {
  public:
    explicit Wire(Sites& all) : sites(all) {}

    void send(NodeId to, const commit::Message& message, uint64_t) override;
    void reply(const CallTag& call, const ReplyTag& tag) override;

    Sites& sites;
    NodeLife self;
};

// A node, a service, and a thread that serves others.
class Site {
  public:
    Site(Sites& sites, const std::filesystem::path& path, const OpenOptions& options,
         uint64_t number)
        : wire_(sites) {
        begin(node::open_manager(must(Log::open(path, options)),
                                 {.id = {number}, .services = {&accounts}, .on_alarm = no_alarm()},
                                 around()));
    }
    // A client: it has no pool, and no service.
    Site(Sites& sites, const NodeLife& life) : wire_(sites) {
        begin(node::open_manager_without_log(life, {.on_alarm = no_alarm()}, around()));
    }
    ~Site() {
        wire_.sites.put(wire_.self.node, nullptr);
        post({});
        thread_.join();
        manager.reset();  // which sends by the wire until its end
    }

    void post(std::function<void()> task) {
        std::lock_guard lock(mutex_);
        tasks_.push_back(std::move(task));
        changed_.notify_one();
    }

    // Adds to an account there, for a transaction of this node.
    bool call(Site& there, const Tid& tid, int32_t amount) {
        const NodeLife callee = there.manager->life();
        const auto call = manager->remote().make_call(tid, callee, callee.node.has_log());
        if (!call) return false;
        there.post([&there, call = *call, amount] {
            if (!there.manager->remote().admit(call)) return there.wire_.reply(call.tag, {});
            must(there.accounts.add(call.tag.tid, 1, amount));
            there.manager->remote().leave(call.tag, EarlyVote::leaf);
        });
        std::unique_lock lock(mutex_);
        replied_.wait(lock, [&] { return replies_.contains(call->tag.number); });
        const ReplyTag reply = replies_.extract(call->tag.number).mapped();
        lock.unlock();
        manager->remote().call_returned(call->tag, reply);
        return true;
    }
    void take_reply(const CallTag& call, const ReplyTag& tag) {
        std::lock_guard lock(mutex_);
        replies_[call.number] = tag;
        replied_.notify_all();
    }

    Accounts accounts{"accounts"};
    std::unique_ptr<node::Manager> manager;

  private:
    static std::function<void(const std::string&)> no_alarm() {
        return [](const std::string& what) { ADD_FAILURE() << what; };
    }
    // What is handed over to it, it works on and commits.
    node::Surroundings around() {
        return {.transport = &wire_, .on_handed_over = [this](node::Branch& branch) {
                    must(accounts.add(branch.tid, 1, 1));
                    must(manager->finish(branch, true));
                }};
    }
    void begin(Result<std::unique_ptr<node::Manager>> opened) {
        manager = must(std::move(opened));
        wire_.self = manager->life();
        thread_ = std::thread([this] { serve(); });
        wire_.sites.put(wire_.self.node, this);
    }
    void serve() {
        for (;;) {
            std::unique_lock lock(mutex_);
            changed_.wait(lock, [&] { return !tasks_.empty(); });
            const auto task = std::move(tasks_.front());
            tasks_.pop_front();
            lock.unlock();
            if (!task) return;
            task();
        }
    }

    Wire wire_;
    std::mutex mutex_;
    std::condition_variable changed_, replied_;
    std::deque<std::function<void()>> tasks_;
    std::map<uint32_t, ReplyTag> replies_;  // by call number: one transaction at a time
    std::thread thread_;
};

void Wire::send(NodeId to, const commit::Message& message, uint64_t) {
    sites.with(to, [&](Site& there) {
        there.post(
            [&there, from = self, message] { there.manager->remote().receive(from, message); });
    });
}
void Wire::reply(const CallTag& call, const ReplyTag& tag) {
    sites.with(call.caller.node, [&](Site& there) { there.take_reply(call, tag); });
}

class Peers : public NodeTest {};
INSTANTIATE_TEST_SUITE_P(Node, Peers, kBoth, log_test::medium_name);

TEST_P(Peers, MoneyMovesBetweenNodes) {
    const auto first = make_pool(1), second = make_pool(2);
    for (int life = 1; life <= 3; ++life) {
        Sites sites;
        Site one(sites, first, options(), 1), other(sites, second, options(), 2);
        // The last outcome may have been lost when the nodes were closed: then it is told again.
        while (other.accounts.balance(1) != 500 * (life - 1))
            std::this_thread::sleep_for(milliseconds(1));
        std::atomic<int> committed{0};
        for (int i = 0; i < 500; ++i) {
            node::Branch& branch = one.manager->begin({});
            const Tid tid = branch.tid;
            must(one.accounts.add(tid, 1, -1));
            ASSERT_TRUE(one.call(other, tid, 1));
            const End end = must(one.manager->finish(branch, true));
            committed += end.outcome == Outcome::committed;
            // The vote rode on the reply. The outcome is told, and acknowledged: perhaps by now.
            EXPECT_EQ(end.cost.forces(), 1u);
            EXPECT_TRUE(end.cost.messages() == 1 || end.cost.messages() == 2)
                << end.cost.messages();
        }
        EXPECT_EQ(committed, 500);
        EXPECT_EQ(one.accounts.balance(1), -500 * life);
    }
}

// The first node with a log that it calls coordinates.
TEST_P(Peers, AClientWithoutALogCommitsAtOthers) {
    Sites sites;
    Site one(sites, make_pool(1), options(), 1), other(sites, make_pool(2), options(), 2);
    for (uint32_t life = 1; life <= 3; ++life) {
        Site client(sites, NodeLife{{NodeId::kWithoutLog | (5 * life)}, life});
        for (int i = 0; i < 100; ++i) {
            const bool commits = i % 4 != 0;
            node::Branch& branch = client.manager->begin({});
            const Tid tid = branch.tid;
            ASSERT_TRUE(client.call(one, tid, -1));
            EXPECT_EQ(client.manager->machine().transactions().at(tid).coordinator(),
                      one.manager->life());
            ASSERT_TRUE(client.call(other, tid, 1));
            const End end = must(client.manager->finish(branch, commits));
            EXPECT_EQ(end.outcome, commits ? Outcome::committed : Outcome::aborted);
            EXPECT_EQ(end.cost.forces(), 0u);
        }
        const int moved = 75 * static_cast<int>(life);
        while (one.accounts.balance(1) != -moved || other.accounts.balance(1) != moved)
            std::this_thread::sleep_for(milliseconds(1));
    }
}

// It begins a transaction, and is gone when a server commits that.
TEST_P(Peers, AClientHandsItsTransactionOver) {
    Sites sites;
    Site one(sites, make_pool(1), options(), 1), other(sites, make_pool(2), options(), 2);
    {
        Site client(sites, NodeLife{{NodeId::kWithoutLog | 5}, 1});
        node::Branch& early = client.manager->begin({});
        EXPECT_EQ(code_of(client.manager->hand_over(early, other.manager->life())),
                  Errc::invalid_argument);  // nobody coordinates it
        must(client.manager->finish(early, false));
        node::Branch& branch = client.manager->begin({});
        ASSERT_TRUE(client.call(one, branch.tid, -1));
        EXPECT_EQ(code_of(client.manager->hand_over(branch, client.manager->life())),
                  Errc::invalid_argument);
        must(client.manager->hand_over(branch, other.manager->life()));
        while (other.accounts.balance(1) != 1) std::this_thread::sleep_for(milliseconds(1));
    }
    while (one.accounts.balance(1) != -1) std::this_thread::sleep_for(milliseconds(1));
}

// Transactions are handed over to a node without a log.
class Heir : public testing::Test {
  protected:
    node::Branch& take_over(const Tid& tid, milliseconds time_left) {
        branch_ = nullptr;
        manager->remote().receive(kThere,
                                  commit::HandedOver{tid, kThere, kHere, {kThere}, {}, time_left});
        while (branch_ == nullptr) std::this_thread::sleep_for(milliseconds(1));
        return *branch_;
    }
    void abort(const Tid& tid) {
        manager->remote().receive(kThere, commit::Ended{tid, Outcome::aborted, {}});
    }
    node::Call call_of(const Tid& tid) const {
        return {{tid, kThere, kHere, 1, kThere}, milliseconds(10'000)};
    }

    static constexpr NodeLife kHere{{NodeId::kWithoutLog | 1}, 1}, kThere{{2}, 1};
    std::atomic<node::Branch*> branch_ = nullptr;
    Deaf deaf_;
    std::unique_ptr<node::Manager> manager = must(node::open_manager_without_log(
        kHere, {},
        {.transport = &deaf_, .on_handed_over = [this](node::Branch& one) { branch_ = &one; }}));
};

TEST_F(Heir, ItsNodeMayCloseBeforeItHasLooked) {
    take_over({kThere, 1}, milliseconds(10'000));
}

TEST_F(Heir, TheDeadlineIsThatOfTheTransaction) {
    node::Branch& branch = take_over({kThere, 1}, milliseconds(20));
    std::this_thread::sleep_for(milliseconds(60));
    EXPECT_EQ(must(manager->finish(branch, true)).cause.reason, Reason::deadline);
}

// It has aborted, so long ago that a late call begins it anew, and its owner has not asked yet.
TEST_F(Heir, ALateCallFindsWhatItsOwnerStillHolds) {
    const Tid tid{kThere, 1};
    node::Branch& branch = take_over(tid, milliseconds(10'000));
    abort(tid);
    for (uint64_t i = 0; i <= commit::Options{}.ended_max; ++i) {
        const Tid other{kThere, 2 + i};
        const node::Call call = call_of(other);
        must(manager->remote().admit(call));
        abort(other);
        manager->remote().leave(call.tag, EarlyVote::off);
    }
    const node::Call late = call_of(tid);
    must(manager->remote().admit(late));
    EXPECT_EQ(must(manager->finish(branch, true)).outcome, Outcome::aborted);
    abort(tid);
    manager->remote().leave(late.tag, EarlyVote::off);
    EXPECT_TRUE(manager->machine().transactions().empty());
}

size_t count_threads() {
    const auto threads = std::filesystem::directory_iterator("/proc/self/task");
    return static_cast<size_t>(std::distance(begin(threads), end(threads)));
}

// They survive restarts and a checkpoint, ask again and again, and need no thread each.
// CINNABAR_RUNS=100000 for so many.
TEST_P(Peers, ManyTransactionsInDoubt) {
    const uint64_t many = number_from("CINNABAR_RUNS", 5000);
    const auto path = make_pool(1, (32 + many / 500) << 20);
    for (int life = 1; life <= 3; ++life) {
        const auto start = std::chrono::steady_clock::now();
        Doubtful node(path, options());
        const auto took = std::chrono::steady_clock::now() - start;
        for (uint64_t i = 1; life == 1 && i <= many; ++i) node.vote(i);
        EXPECT_EQ(node.deaf.replies, life == 1 ? many : 0);
        EXPECT_EQ(node.manager->machine().transactions().size(), many);
        if (life == 1) continue;
        std::cout << "restarted in " << took / milliseconds(1) << " ms\n";
        EXPECT_EQ(node.accounts.replayed, many);
        while (std::cmp_less(node.deaf.inquiries.load(), 2 * many)) {
            EXPECT_LT(count_threads(), 50u);
            std::this_thread::sleep_for(milliseconds(10));
        }
        if (life == 2) must(node.accounts.write_checkpoint());
        if (life == 3)
            for (uint64_t i = 1; i <= many; ++i)
                node.manager->remote().receive(
                    Doubtful::kCoordinator,
                    commit::Ended{{Doubtful::kCoordinator, i}, Outcome::committed, {}});
        EXPECT_EQ(node.accounts.balance(1), life == 3 ? many : 0);
    }
}

// T45: also when the protocol has long forgotten it, and in the next life.
TEST_P(Peers, NoCallBeginsAnewWhatHasItsOutcomeInTheLog) {
    const auto path = make_pool(1);
    const NodeLife there = Doubtful::kCoordinator;
    for (int life = 1; life <= 2; ++life) {
        Doubtful node(path, options());
        for (uint64_t i = 1; life == 1 && i <= 5000; ++i)
            node.manager->remote().receive(there,
                                           commit::Ended{node.vote(i), Outcome::committed, {}});
        EXPECT_EQ(code_of(node.manager->remote().admit(
                      {{{there, 1}, there, node.manager->life(), 2, {}}})),
                  Errc::ended);
    }
}

// A second node with the caller's id would use the same Tid, and commit the first one's records.
TEST_P(Peers, NoCallBeginsAnewWhatLeftRecordsWithoutAnOutcome) {
    const auto path = make_pool(1);
    const NodeLife there = Doubtful::kCoordinator;
    {
        Doubtful node(path, options());
        node.serve(1, 1, EarlyVote::off,
                   [&](const Tid& tid) { must(node.accounts.add(tid, 1, 5)); });
    }
    Doubtful node(path, options());
    const auto admitted =
        node.manager->remote().admit({{{there, 1}, there, node.manager->life(), 1, {}}});
    ASSERT_EQ(code_of(admitted), Errc::ended);
    EXPECT_TRUE(contains(admitted.error().message, "two nodes have the same id"));
}

// They cost the log nothing, however often the node restarts before a service writes a checkpoint.
TEST_P(Peers, LivesWithTransactionsInDoubtCostNoSpace) {
    const auto path = make_pool(1);
    uint32_t free_at_first = 0;
    for (int life = 1; life <= 60; ++life) {
        Doubtful node(path, options());
        for (uint64_t i = 1; life == 1 && i <= 2000; ++i) node.vote(i);
        const uint32_t free = node.manager->node_log().log()->segments_free();
        if (life == 2) free_at_first = free;
        ASSERT_GE(free + 4, free_at_first) << life;
    }
    // Opened without other nodes they wait on.
    Accounts accounts("accounts");
    const auto alone = open_node({&accounts}, path);
    EXPECT_EQ(accounts.replayed, 2000u);
    EXPECT_EQ(accounts.balance(1), 0);
}

// The reply waits for a vote, and the vote is void since somebody has come in.
TEST_P(Peers, AReplyLeavesWhateverAServiceDoesToVote) {
    Doubtful node(make_pool(1), options());
    node.accounts.when_asked = [&](const Tid& tid) {
        must(node.manager->participants().resources().on_end(tid, ServiceClass::standard, "memory",
                                                             [](Ending) {}));
    };
    node.vote(1);
    while (node.deaf.replies == 0) std::this_thread::sleep_for(milliseconds(1));
}

// Each of two transactions waits at its end for the other's.
TEST_P(Peers, ALostNodesTransactionsEndBesideEachOther) {
    Doubtful node(make_pool(1), options());
    std::atomic<int> ending{0}, ended{0};
    for (const uint64_t sequence : {1, 2})
        node.serve(sequence, 1, EarlyVote::off, [&](const Tid& tid) {
            must(node.manager->participants().resources().on_end(
                tid, ServiceClass::standard, "lock", [&](Ending) {
                    ++ending;
                    while (ending < 2) std::this_thread::sleep_for(milliseconds(1));
                    ++ended;
                }));
        });
    node.manager->remote().peer_lost(Doubtful::kCoordinator);
    while (ended < 2) std::this_thread::sleep_for(milliseconds(1));
}

// What a service has refused is not in doubt after a restart that knows of the earlier vote.
TEST_P(Peers, WhatWasRefusedIsNotInDoubt) {
    const auto path = make_pool(1);
    for (const bool refuses : {false, true}) {
        const uint64_t sequence = refuses ? 2 : 1;
        {
            Accounts idle("idle");  // all stays in the log
            Doubtful node(path, options(), {&idle});
            node.vote(sequence);
            node.accounts.answer = refuses ? Vote::abort : Vote::recoverable;
            node.vote(sequence, 1, 2);
            must(node.accounts.write_checkpoint());
        }
        Accounts idle("idle");
        Doubtful node(path, options(), {&idle});
        node.manager->remote().receive(
            Doubtful::kCoordinator,
            commit::Ended{{Doubtful::kCoordinator, sequence}, Outcome::aborted, {}});
        EXPECT_EQ(node.accounts.undone, refuses ? 0 : 2);
        EXPECT_EQ(node.accounts.balance(1), 0);
    }
}

// The owner waits until the deadline. What has become of it is known later.
TEST_P(Peers, AnOwnerWhoHearsNothingAsksLater) {
    Deaf deaf;
    const NodeLife here{{NodeId::kWithoutLog | 1}, 1}, there{{2}, 1};
    const auto manager = must(node::open_manager_without_log(here, {}, {.transport = &deaf}));
    for (const Outcome truth : {Outcome::committed, Outcome::aborted}) {
        node::Branch& branch = manager->begin(milliseconds(500));
        const Tid tid = branch.tid;
        const node::Call call = must(manager->remote().make_call(tid, there, true));
        manager->remote().call_returned(call.tag, ReplyTag{});
        const End end = must(manager->finish(branch, true));
        EXPECT_EQ(end.outcome, Outcome::undecided);
        const Error error = node::error_of(tid, end, here.node, manager->participants());
        EXPECT_EQ(error.code, Errc::undecided);
        EXPECT_TRUE(contains(error.message, "did not answer in time")) << error.message;
        EXPECT_EQ(must(manager->outcome(tid)), Outcome::undecided);
        manager->remote().receive(there, commit::Ended{tid, truth, {}});
        EXPECT_EQ(must(manager->outcome(tid)), truth);
    }
    EXPECT_EQ(code_of(manager->outcome({here, 3})), Errc::not_found);
}

// The vote on record speaks of the first call alone: nobody waits for the outcome of the second.
TEST_P(Peers, WorkThatNoVoteCoversIsGoneAfterARestart) {
    const auto path = make_pool(1);
    const Tid tid{Doubtful::kCoordinator, 1};
    {
        Accounts later("later");
        Doubtful node(path, options(), {&later});
        node.vote(tid.sequence);
        node.serve(tid.sequence, 2, EarlyVote::off,
                   [&](const Tid&) { must(later.add(tid, 1, 1)); });
    }
    Accounts later("later");
    Doubtful node(path, options(), {&later});
    EXPECT_EQ(later.replayed, 1u);
    node.manager->remote().receive(Doubtful::kCoordinator,
                                   commit::Ended{tid, Outcome::aborted, {}});
    EXPECT_TRUE(node.manager->machine().transactions().empty());
    must(later.write_checkpoint());
}

// It has voted, and is wiped before it hears the outcome.
TEST_P(Peers, T18_NobodyWaitsForANodeThatIsWrittenOff) {
    const auto path = make_pool(1);
    {
        Doubtful node(path, options());
        node.commit_there();
    }
    for (const bool is_written_off : {false, true}) {
        Doubtful node(path, options());
        EXPECT_EQ(node.manager->machine().transactions().size(), is_written_off ? 0u : 1u);
        node.manager->remote().peer_found(Doubtful::kCoordinator);
        EXPECT_EQ(code_of(node.manager->operations().write_off({2})), Errc::invalid_argument);
        node.manager->remote().peer_lost(Doubtful::kCoordinator);
        must(node.manager->operations().write_off({2}));
        EXPECT_TRUE(node.manager->machine().transactions().empty());
    }
}

TEST_P(Peers, NobodyWaitsForATransactionThatIsForgotten) {
    const auto path = make_pool(1);
    {
        Doubtful node(path, options());
        node::Manager& manager = *node.manager;
        const Tid kept = node.commit_there(), forgotten = node.commit_there();
        manager.remote().peer_found(Doubtful::kCoordinator);
        EXPECT_EQ(code_of(manager.operations().forget(forgotten)), Errc::undecided);
        manager.remote().peer_lost(Doubtful::kCoordinator);
        must(manager.operations().forget(forgotten));
        EXPECT_EQ(code_of(manager.operations().forget(forgotten)), Errc::not_found);
        EXPECT_NE(manager.machine().transactions().count(kept), 0u);
        const Tid doubtful = node.vote(1);
        EXPECT_EQ(code_of(manager.operations().forget(doubtful)), Errc::undecided);
        must(manager.operations().resolve(doubtful, Outcome::committed));
        must(manager.operations().forget(doubtful));
        EXPECT_TRUE(contains(node.alarms, "nobody knows any more whether that was right"));
    }
    Doubtful node(path, options());
    EXPECT_EQ(node.manager->machine().transactions().size(), 1u);
    EXPECT_EQ(node.accounts.balance(1), 1);
}

// T18: it has voted, and the next life of its node runs without it.
TEST_P(Peers, T18_NobodyWaitsForAServiceThatIsGone) {
    const auto path = make_pool(1);
    Tid tid;
    {
        Accounts later("later");
        Doubtful node(path, options(), {&later});
        tid = node.serve(1, 1, EarlyVote::always, [&](const Tid& it) {
            must(later.add(it, 1, 5));
            must(node.accounts.add(it, 1, 5));
        });
        EXPECT_EQ(code_of(node.manager->operations().remove_service("later")),
                  Errc::invalid_argument);
    }
    {
        Doubtful node(path, options());
        EXPECT_EQ(code_of(node.manager->operations().remove_service("later")), Errc::undecided);
        node.manager->remote().receive(Doubtful::kCoordinator,
                                       commit::Ended{tid, Outcome::committed, {}});
        EXPECT_TRUE(node.manager->machine().transactions().empty());
        EXPECT_EQ(node.accounts.balance(1), 5);
    }
    Accounts later("later");
    Doubtful node(path, options(), {&later});
    EXPECT_EQ(later.balance(1), 5);
}

// Handed over to this node, which was restarted without the service that has voted.
TEST_P(Peers, AServiceThatIsGoneStandsByItsVote) {
    const auto path = make_pool(1);
    Tid tid;
    {
        Accounts later("later");
        Doubtful node(path, options(), {&later});
        tid =
            node.serve(1, 1, EarlyVote::always, [&](const Tid& it) { must(later.add(it, 1, 5)); });
    }
    Deaf deaf;
    std::atomic<node::Branch*> owned = nullptr;
    const auto manager = must(node::open_manager(
        must(Log::open(path, options())), {.id = {1}},
        {.transport = &deaf, .on_handed_over = [&](node::Branch& branch) { owned = &branch; }}));
    constexpr NodeLife other = Doubtful::kCoordinator;
    manager->remote().receive(
        other, commit::HandedOver{tid, other, manager->life(), {other}, {}, milliseconds(10'000)});
    while (owned == nullptr) std::this_thread::sleep_for(milliseconds(1));
    std::atomic<Outcome> outcome = Outcome::undecided;
    must(manager->finish(*owned, true, [&](const End& end) { outcome = end.outcome; }));
    manager->remote().receive(other, commit::Ended{tid, Outcome::committed, {}});
    EXPECT_EQ(outcome, Outcome::committed);
}

// Others fill the log until nobody can write. Checkpoints take along what is in doubt, and there is
// room again.
TEST_P(Peers, OneInDoubtKeepsNoFullLog) {
    const std::vector<std::byte> much(50'000), little(5000);
    for (const bool decides : {false, true}) {
        Doubtful node(make_pool(decides ? 2 : 1), options());
        const Tid tid = node.vote(1);
        const auto fill_with = [&](Bytes record) {
            for (int written = 0;; ++written) {
                node::Branch& filling = node.manager->begin({});
                const bool has_room = node.accounts.write_much(filling.tid, record).has_value();
                if (must(node.manager->finish(filling, has_room)).outcome != Outcome::committed)
                    return written;
            }
        };
        const auto fill = [&] {
            const int written = fill_with(much);
            fill_with(little);
            return written;
        };
        const int all = fill();
        if (decides) must(node.manager->operations().resolve(tid, Outcome::committed));
        int more = 0;
        for (int round = 0; round < 6; ++round) {
            must(node.accounts.write_checkpoint());
            const int written = fill();
            EXPECT_GT(written, 0);
            more += written;
        }
        EXPECT_GT(more, 2 * all);
        must(node.accounts.write_checkpoint());
        node.manager->remote().receive(Doubtful::kCoordinator,
                                       commit::Ended{tid, Outcome::committed, {}});
        EXPECT_EQ(node.accounts.balance(1), 1);
    }
}

TEST_P(Peers, ANodeDoesNotWriteItselfOff) {
    Doubtful node(make_pool(1), options());
    EXPECT_EQ(code_of(node.manager->operations().write_off({1})), Errc::invalid_argument);
}

// Its records keep the log, and its number is free when it is removed.
TEST_P(Peers, AServiceThatIsRemovedLeavesNothing) {
    const auto path = make_pool(1);
    {
        Accounts later("later");
        Doubtful node(path, options(), {&later});
        node::Branch& branch = node.manager->begin({});
        must(later.add(branch.tid, 1, 5));
        must(node.manager->finish(branch, true));
    }
    {
        Doubtful node(path, options());
        const std::vector<std::byte> much(50'000);
        const auto fill = [&] {
            node::Branch& filling = node.manager->begin({});
            const bool is_written = node.accounts.write_much(filling.tid, much).has_value();
            must(node.manager->finish(filling, is_written));
            return is_written;
        };
        while (fill()) {
        }
        must(node.accounts.write_checkpoint());
        EXPECT_FALSE(fill());
        must(node.manager->operations().remove_service("later"));
        EXPECT_TRUE(fill());
        EXPECT_EQ(code_of(node.manager->operations().remove_service("later")), Errc::not_found);
        EXPECT_EQ(code_of(node.manager->operations().remove_service("node 1")), Errc::not_found);
    }
    Accounts next("next");
    Doubtful node(path, options(), {&next});
    EXPECT_EQ(next.replayed, 0u);
}

// What the manager needs of it is carried forward.
TEST_P(Peers, AFullLogTakesCheckpointsWhileSomebodyIsOwedAnOutcome) {
    Doubtful node(make_pool(1), options());
    node::Manager& manager = *node.manager;
    const Tid owed = node.commit_there();
    node::Branch& filling = manager.begin({});
    const std::vector<std::byte> much(50'000);
    while (node.accounts.write_much(filling.tid, much)) {
    }
    must(manager.finish(filling, false));
    for (int i = 0; i < 100; ++i) must(node.accounts.write_checkpoint_of(much));
    EXPECT_TRUE(manager.machine().transactions().contains(owed));
}

TEST_P(Peers, AnOperatorDecidesWhileNobodyElseCan) {
    Doubtful node(make_pool(1), options());
    node::Manager& manager = *node.manager;
    EXPECT_EQ(
        code_of(manager.operations().resolve({Doubtful::kCoordinator, 1}, Outcome::committed)),
        Errc::not_found);
    manager.remote().peer_found(Doubtful::kCoordinator);
    const Tid tid = node.vote(1, 5);
    EXPECT_EQ(code_of(manager.operations().resolve(tid, Outcome::committed)), Errc::undecided);
    manager.remote().peer_lost(Doubtful::kCoordinator);
    must(manager.operations().resolve(tid, Outcome::committed));
    EXPECT_EQ(node.accounts.balance(1), 5);
    EXPECT_EQ(code_of(manager.operations().resolve(tid, Outcome::aborted)), Errc::ended);
}

}  // namespace
}  // namespace cinnabar::node_test

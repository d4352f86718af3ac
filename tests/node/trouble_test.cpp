// Services that throw, block, or answer too late or twice; deadlines; a log that is full, or fails.
#include <atomic>
#include <condition_variable>
#include <functional>
#include <thread>

#include "fixture.hpp"
#include "log/msync.hpp"
#include "node/log/records.hpp"

namespace cinnabar::node_test {
namespace {

class Trouble : public NodeTest {};
INSTANTIATE_TEST_SUITE_P(Node, Trouble, kBoth, log_test::medium_name);

// Does what the test says.
class Odd : public Service {
  public:
    explicit Odd(ServiceClass role = ServiceClass::two_phase, std::string name = "odd")
        : Service(std::move(name), role) {}

    void join(const Tid& tid) { const Work joined = must(enter(tid)); }
    using Service::checkpoint;
    using Service::enter;

    std::function<std::optional<Vote>(const Question&)> votes;
    std::function<void(Ending)> ends;

  protected:
    std::optional<Vote> vote(const Question& question) override {
        return votes ? votes(question) : Vote::volatile_state;
    }
    void end(const Tid&, Ending how) override {
        if (ends) ends(how);
    }
};

// It has undone nothing: so it hears of the end.
TEST_P(Trouble, WhoThrowsVotesToAbort) {
    Odd odd;
    odd.votes = [](const Question&) -> std::optional<Vote> { throw std::runtime_error("no disk"); };
    std::vector<Ending> told;
    odd.ends = [&](Ending how) { told.push_back(how); };
    const auto node = open_node({&odd, &left_}, path_);
    Transaction transaction = node->begin();
    must(left_.add(transaction.tid(), 1, 1));
    odd.join(transaction.tid());
    EXPECT_EQ(code_of(transaction.commit()), Errc::aborted);
    EXPECT_EQ(transaction.end().cause.reason, Reason::refused);
    EXPECT_EQ(told, std::vector{Ending::aborted});
    EXPECT_TRUE(contains(alarms_, "service 'odd' threw (no disk) when it was asked to vote"))
        << alarms_;
    EXPECT_EQ(left_.balance(1), 0);
}

TEST_P(Trouble, WhoThrowsAtTheEndHoldsUpNobody) {
    Odd odd;
    odd.ends = [](Ending) { throw 1; };
    const auto node = open_node({&odd, &left_}, path_);
    Transaction transaction = node->begin();
    odd.join(transaction.tid());
    must(left_.add(transaction.tid(), 1, 1));
    must(transaction.commit());
    EXPECT_TRUE(contains(alarms_, "service 'odd' threw when it was notified")) << alarms_;
    EXPECT_EQ(left_.balance(1), 1);
}

TEST_P(Trouble, WhoKeepsNoRecordsCannotVoteRecoverable) {
    Odd odd;
    odd.votes = [](const Question&) { return Vote::recoverable; };
    const auto node = open_node({&odd}, path_);
    Transaction transaction = node->begin();
    {
        const std::byte byte{};
        Work work = must(odd.enter(transaction.tid()));
        EXPECT_EQ(code_of(work.append({&byte, 1})), Errc::invalid_argument);
    }
    EXPECT_EQ(code_of(transaction.commit()), Errc::aborted);
    EXPECT_TRUE(contains(alarms_, "voted recoverable but keeps no records")) << alarms_;
    EXPECT_EQ(code_of(odd.checkpoint({}, {})), Errc::invalid_argument);
}

TEST_P(Trouble, WhoHasWrittenRecordsVotesRecoverable) {
    const auto node = open_node();
    Transaction transaction = node->begin();
    must(left_.add(transaction.tid(), 1, 1));
    left_.answer = Vote::read_only;
    EXPECT_EQ(code_of(transaction.commit()), Errc::aborted);
    EXPECT_TRUE(contains(alarms_, "'left' wrote records but did not vote")) << alarms_;
    EXPECT_EQ(left_.told, std::vector{Ending::aborted});
}

TEST_P(Trouble, AnAnswerMayComeLaterAndCountsOnce) {
    Odd odd, other(ServiceClass::two_phase, "other"), last(ServiceClass::delayed, "last");
    std::optional<Question> kept;
    std::thread answering;
    odd.votes = [&](const Question& question) {
        kept = question;
        return std::optional<Vote>{};
    };
    other.votes = [&](const Question& question) {
        answering = std::thread([&, question] {
            std::this_thread::sleep_for(milliseconds(5));
            kept->answer(Vote::volatile_state);
            kept->answer(Vote::abort);
            question.answer(Vote::volatile_state);
        });
        return std::optional<Vote>{};
    };
    bool told = false;
    last.ends = [&](Ending) {
        std::this_thread::sleep_for(milliseconds(5));
        told = true;
    };
    {
        const auto node = open_node({&odd, &other, &last}, path_);
        Transaction transaction = node->begin();
        for (Odd* service : {&odd, &other, &last}) service->join(transaction.tid());
        must(transaction.commit());
        EXPECT_TRUE(told);  // by another thread
    }
    answering.join();
    kept->answer(Vote::abort);  // the node is gone
    EXPECT_EQ(code_of(kept->append({})), Errc::failed);
    EXPECT_EQ(alarms_, "");
}

// Others are told while it still thinks: the test would not end otherwise.
// Others are told, also those that were to be asked after it.
TEST_P(Trouble, WhoBlocksIsNamedAtTheDeadline) {
    for (const bool is_asked_first : {false, true}) {
        Odd quick(ServiceClass::two_phase, "quick"), slow(ServiceClass::two_phase, "slow");
        std::atomic<bool> told{false};
        quick.ends = [&](Ending how) {
            EXPECT_EQ(how, Ending::aborted);
            told = true;
            told.notify_all();
        };
        slow.votes = [&](const Question&) {
            told.wait(false);
            return Vote::volatile_state;
        };
        int ends = 0;
        slow.ends = [&](Ending how) { ends += how == Ending::aborted ? 1 : 100; };
        const auto node = open_node({&quick, &slow}, path_);
        Transaction transaction = node->begin(milliseconds(500));
        if (is_asked_first) slow.join(transaction.tid());
        quick.join(transaction.tid());
        if (!is_asked_first) slow.join(transaction.tid());
        const auto end = transaction.commit();
        EXPECT_EQ(code_of(end), Errc::aborted);
        EXPECT_TRUE(contains(end.error().message, "deadline, service 'slow'"))
            << end.error().message;
        EXPECT_EQ(ends, 1);
    }
}

// One that blocks when it is told of an end holds up no other transaction's.
TEST_P(Trouble, TransactionsExpireBesideAServiceThatBlocks) {
    Odd odd;
    std::atomic<int> ends{0};
    odd.ends = [&](Ending) {
        ++ends;
        ends.notify_all();
        for (int seen = ends; seen < 2; seen = ends) ends.wait(seen);
    };
    const auto node = open_node({&odd}, path_);
    Transaction first = node->begin(milliseconds(500)), second = node->begin(milliseconds(500));
    odd.join(first.tid());
    odd.join(second.tid());
    for (int seen = ends; seen < 2; seen = ends) ends.wait(seen);
    EXPECT_EQ(code_of(first.commit()), Errc::aborted);
    EXPECT_EQ(code_of(second.commit()), Errc::aborted);
}

// A service works under its own lock, and the time is over meanwhile.
TEST_P(Trouble, WorkMayEndUnderTheLockOfTheEnd) {
    Odd odd;
    std::mutex mutex;
    std::atomic<bool> told{false};
    odd.ends = [&](Ending) {
        std::lock_guard lock(mutex);
        told = true;
        told.notify_all();
    };
    const auto node = open_node({&odd}, path_);
    Transaction transaction = node->begin(milliseconds(500));
    {
        std::lock_guard lock(mutex);
        const Work work = must(odd.enter(transaction.tid()));
        while (odd.enter(transaction.tid())) std::this_thread::sleep_for(milliseconds(1));
    }
    told.wait(false);
    EXPECT_EQ(code_of(transaction.commit()), Errc::aborted);
}

// Held by a transaction until its end.
class Lock final : public Service {
  public:
    explicit Lock(std::string name) : Service(std::move(name), ServiceClass::standard) {}

    void take(const Tid& tid) {
        const Work work = must(enter(tid));
        std::unique_lock lock(mutex_);
        changed_.wait(lock, [&] { return !holder_; });
        holder_ = tid;
    }

  private:
    void end(const Tid& tid, Ending) override {
        std::lock_guard lock(mutex_);
        if (holder_ == tid) holder_ = {};
        changed_.notify_all();
    }

    std::mutex mutex_;
    std::condition_variable changed_;
    Tid holder_;
};

class Unable final : public Accounts {
  public:
    using Accounts::Accounts;

  private:
    Result<void> recover(Replay&) override { throw std::runtime_error("no such table"); }
};

TEST_P(Trouble, AServiceThatThrowsWhileItRecoversKeepsTheNodeClosed) {
    Unable unable("left");
    const auto node = Node::open(path_, node_options({&unable}));
    ASSERT_EQ(code_of(node), Errc::failed);
    EXPECT_NE(node.error().message.find("'left' threw (no such table)"), std::string::npos);
    open_node();
}

// Only a service that has nothing yet may leave recover() out.
TEST_P(Trouble, WhoDoesNotReadItsRecordsKeepsTheNodeClosed) {
    class Forgetful : public Service {
      public:
        Forgetful() : Service("left", ServiceClass::two_phase, Keeps::records) {}
        void end(const Tid&, Ending) override {}
    };
    Forgetful first, second, third;
    must(Node::open(path_, node_options({&first})));
    {
        const auto node = open_node();
        Transaction transaction = node->begin();
        must(left_.add(transaction.tid(), 1, 1));
        must(transaction.commit());
    }
    const auto refuses = [&](Forgetful& forgetful) {
        const auto node = Node::open(path_, node_options({&forgetful}));
        ASSERT_EQ(code_of(node), Errc::failed);
        EXPECT_TRUE(contains(node.error().message, "'left' has records")) << node.error().message;
    };
    refuses(second);
    Accounts reader("left");
    {
        const auto node = open_node({&reader}, path_);
        EXPECT_EQ(reader.balance(1), 1);
        must(reader.write_checkpoint());
    }
    refuses(third);  // there is a checkpoint alone
}

TEST_P(Trouble, ADeadlineEndsADeadlock) {
    Lock left("left lock"), right("right lock");
    const auto node = open_node({&left, &right}, path_);
    Transaction one = node->begin(milliseconds(500)), other = node->begin(milliseconds(500));
    left.take(one.tid());
    right.take(other.tid());
    std::thread crosswise([&] { left.take(other.tid()); });
    right.take(one.tid());
    crosswise.join();
    EXPECT_EQ(code_of(one.commit()), Errc::aborted);
    EXPECT_EQ(code_of(other.commit()), Errc::aborted);
}

TEST_P(Trouble, WhoeverWorksForItCanMakeItAbort) {
    Odd odd;
    const auto node = open_node({&odd, &left_}, path_);
    Transaction transaction = node->begin();
    must(odd.enter(transaction.tid())).doom();
    must(left_.add(transaction.tid(), 1, 1));  // its owner goes on
    EXPECT_EQ(code_of(transaction.commit()), Errc::aborted);
    EXPECT_EQ(transaction.end().cause.reason, Reason::refused);
    EXPECT_EQ(left_.balance(1), 0);
}

// Answers its question later, and reads at the end what it has to undo.
class Hesitant final : public Accounts {
  public:
    using Accounts::Accounts;
    std::optional<Question> question;
    std::atomic<bool> is_asked{false};
    int undone = 0;

  private:
    std::optional<Vote> vote(const Question& asked) override {
        question = asked;
        is_asked = true;
        is_asked.notify_all();
        return {};
    }
    void end(const Tid& tid, Ending how) override {
        must(read_back(tid, [&](const Written&) { ++undone; }));
        Accounts::end(tid, how);
    }
};

TEST_P(Trouble, WhatComesWhileAServiceRefusesIsUndoneToo) {
    Hesitant late("late");
    const auto node = open_node({&late}, path_);
    Transaction transaction = node->begin();
    must(late.add(transaction.tid(), 1, 1));
    std::thread refusing([&] {
        late.is_asked.wait(false);
        must(late.add(transaction.tid(), 1, 1));
        late.question->answer(Vote::abort);
    });
    EXPECT_EQ(code_of(transaction.commit()), Errc::aborted);
    refusing.join();
    EXPECT_EQ(late.undone, 2);
}

TEST_P(Trouble, ADeadlineMayBeNever) {
    const auto node = open_node();
    Transaction transaction = node->begin(milliseconds::max());
    must(left_.add(transaction.tid(), 1, 1));
    must(transaction.commit());
}

TEST_P(Trouble, ATransactionThatIsForgottenByItsOwnerExpires) {
    const auto node = open_node();
    Transaction transaction = node->begin(milliseconds(500));
    must(left_.add(transaction.tid(), 1, 1));
    while (left_.add(transaction.tid(), 1, 1)) std::this_thread::sleep_for(milliseconds(1));
    EXPECT_EQ(code_of(left_.add(transaction.tid(), 1, 1)), Errc::ended);
    EXPECT_EQ(code_of(transaction.commit()), Errc::aborted);
    EXPECT_EQ(transaction.end().cause.reason, Reason::deadline);
    EXPECT_EQ(left_.balance(1), 0);
}

TEST_P(Trouble, WorkThatStandsKeepsACommitBack) {
    Odd odd;
    const auto node = open_node({&odd}, path_);
    Transaction transaction = node->begin();
    {
        const Work work = must(odd.enter(transaction.tid()));
        EXPECT_EQ(code_of(transaction.commit()), Errc::working);
    }
    must(transaction.commit());
}

TEST_P(Trouble, EachClassIsToldInItsTurn) {
    std::string heard;
    const auto hears = [&](const char* who) {
        return
            [&heard, who](Ending how) { heard += who + (" " + std::string(name_of(how))) + ", "; };
    };
    Odd last(ServiceClass::delayed, "last"), at_once(ServiceClass::immediate, "at once"),
        usual(ServiceClass::standard, "usual"), never(ServiceClass::stateless, "never"), voter;
    last.ends = hears("last");
    at_once.ends = hears("at once");
    usual.ends = hears("usual");
    never.ends = hears("never");
    voter.votes = [&](const Question&) {
        heard += "vote, ";
        return Vote::read_only;
    };
    const auto node = open_node({&last, &at_once, &usual, &never, &voter}, path_);
    Transaction transaction = node->begin();
    for (Odd* service : {&last, &at_once, &usual, &never, &voter}) service->join(transaction.tid());
    must(transaction.commit());
    EXPECT_EQ(heard, "at once begins, vote, usual committed, last committed, ");
}

TEST_P(Trouble, AFullLogAbortsAndACheckpointMakesRoom) {
    const auto node = open_node();
    uint64_t committed = 0;
    const auto pay = [&] {
        constexpr int kChanges = 100;
        Transaction transaction = node->begin();
        for (int i = 0; i < kChanges; ++i)
            if (!left_.add(transaction.tid(), 1, 1)) return false;
        if (!transaction.commit()) return false;
        committed += kChanges;
        return true;
    };
    while (pay()) EXPECT_LT(committed, 1000000u);
    EXPECT_EQ(left_.balance(1), static_cast<int64_t>(committed));
    Transaction late = node->begin();
    Result<void> added;
    while (added) added = left_.add(late.tid(), 1, 1);
    EXPECT_EQ(code_of(added), Errc::full);
    EXPECT_TRUE(contains(added.error().message, "Service::checkpoint")) << added.error().message;
    late.abort();
    must(left_.write_checkpoint());
    must(right_.write_checkpoint());
    EXPECT_TRUE(pay());
    EXPECT_EQ(left_.balance(1), static_cast<int64_t>(committed));
}

// The first checkpoint releases nothing, since a transaction is under way that is as old as the
// log.
TEST_P(Trouble, AFullLogIsNotFullForEver) {
    const auto node = open_node();
    Transaction old = node->begin();
    must(left_.add(old.tid(), 1, 1));
    bool is_full = false;
    while (!is_full) {
        Transaction transaction = node->begin();
        for (int i = 0; i < 100 && !is_full; ++i) is_full = !right_.add(transaction.tid(), 1, 1);
    }
    for (int i = 0; i < 3; ++i) {
        (void)left_.write_checkpoint();
        (void)right_.write_checkpoint();
    }
    old.abort();
    must(left_.write_checkpoint());
    must(right_.write_checkpoint());
    Transaction transaction = node->begin();
    must(left_.add(transaction.tid(), 1, 1));
    must(transaction.commit());
}

// What it wrote cannot be carried: there is no room for copies.
TEST_P(Trouble, ATransactionThatFillsTheLogLeavesRoomForACheckpoint) {
    const auto node = open_node();
    const std::vector<std::byte> much(15'000);
    for (int round = 0; round < 3; ++round) {
        Transaction bulk = node->begin();
        while (left_.write_much(bulk.tid(), much)) {
        }
        for (int i = 0; i < 3; ++i) (void)left_.write_checkpoint();
        bulk.abort();
        must(left_.write_checkpoint());
        must(right_.write_checkpoint());
        Transaction transaction = node->begin();
        must(left_.add(transaction.tid(), 1, 1));
        must(transaction.commit());
    }
    EXPECT_EQ(left_.balance(1), 3);
}

TEST_P(Trouble, ACheckpointAtLowSpaceKeepsTheLogFromFilling) {
    NodeOptions options = node_options({&left_, &right_});
    std::atomic<int> calls{0};
    options.log.low_space_segments = 20;
    options.log.on_low_space = [&](const LowSpace&) {
        ++calls;
        EXPECT_TRUE(left_.write_checkpoint());
        EXPECT_TRUE(right_.write_checkpoint());
    };
    const auto node = must(Node::open(path_, options));
    int committed = 0;
    while (committed < 600) {  // several times what the pool holds
        Transaction transaction = node->begin();
        bool has_room = true;
        for (int i = 0; i < 200 && has_room; ++i)
            has_room = left_.add(transaction.tid(), 1, 1).has_value();
        if (has_room && transaction.commit())
            ++committed;
        else
            std::this_thread::sleep_for(milliseconds(1));  // it was faster than the checkpoint
    }
    EXPECT_GT(calls, 2);
    EXPECT_EQ(left_.balance(1), 120000);
}

TEST_P(Trouble, AFullNodeAsksForACheckpointWhenItOpens) {
    {
        Accounts first("left");
        const auto node = must(Node::open(path_, node_options({&first})));
        for (bool has_room = true; has_room;) {
            Transaction transaction = node->begin();
            for (int i = 0; i < 200 && has_room; ++i)
                has_room = first.add(transaction.tid(), 1, 1).has_value();
            has_room = has_room && transaction.commit();
        }
    }
    Accounts second("left");
    NodeOptions options = node_options({&second});
    std::atomic<bool> has_checkpoint = false;
    options.log.on_low_space = [&](const LowSpace&) {
        has_checkpoint = second.write_checkpoint().has_value();
    };
    const auto node = must(Node::open(path_, options));
    ASSERT_TRUE(soon([&] { return has_checkpoint.load(); }));
    Transaction transaction = node->begin();
    must(second.add(transaction.tid(), 1, 1));
    must(transaction.commit());
}

TEST_P(Trouble, ARemovedPoolIsAnAlarm) {
    NodeOptions options = node_options({&left_});
    std::string alarm;
    options.on_alarm = [&](const std::string& what) { alarm = what; };
    auto node = must(Node::open(path_, options));
    std::filesystem::remove(path_);
    node.reset();
    EXPECT_TRUE(log_test::contains(alarm, "was removed while it was open")) << alarm;
}

TEST_P(Trouble, ACheckpointNamesOnlyWhatIsOpen) {
    const auto node = open_node();
    EXPECT_EQ(code_of(left_.write_checkpoint_with({{{1}, 1}, 77})), Errc::invalid_argument);
}

// Only a medium that is written back can fail.
class FailingLog : public NodeTest {};
INSTANTIATE_TEST_SUITE_P(Node, FailingLog, testing::Values(log_test::kPage), log_test::medium_name);

TEST_P(FailingLog, TheOutcomeIsKnownAfterwards) {
    {
        const auto node = open_node();
        Transaction transaction = node->begin();
        must(left_.add(transaction.tid(), 1, -1));
        must(right_.add(transaction.tid(), 1, 1));
        log_test::disk_fails = true;
        EXPECT_EQ(code_of(transaction.commit()), Errc::undecided);
        log_test::disk_fails = false;
        EXPECT_EQ(transaction.end().cause.reason, Reason::log_failed);
        EXPECT_TRUE(left_.told.empty() && right_.told.empty());
        Transaction next = node->begin();
        EXPECT_FALSE(left_.add(next.tid(), 1, 1));
    }
    Accounts left("left"), right("right");
    const auto node = open_node({&left, &right}, path_);
    EXPECT_EQ(left.balance(1) + right.balance(1), 0);
}

// What no node has written is refused, with its place, and nothing is changed.
TEST_P(Trouble, ALogThatCannotBe) {
    const Tid tid{{{1}, 1}, 5};
    const auto opened_with = [&](const std::string& service, uint16_t kind,
                                 const std::vector<std::vector<std::byte>>& records) {
        const auto pool = make_pool(++copies_);
        {
            Accounts first("accounts");
            open_node({&first}, pool);
        }
        Lsn last;
        {
            Log log = open_at(pool);
            Stream stream = must(log.stream("transactions"));
            for (const ServiceInfo& info : log.services())
                for (const auto& record : records)
                    if (info.name == service)
                        last = must(stream.append(record, {.service = info.service, .kind = kind}));
        }
        Accounts accounts("accounts");
        const auto node = Node::open(pool, node_options({&accounts}));
        if (node) return std::string();
        EXPECT_EQ(node.error().lsn, last);
        return std::string(name_of(node.error().code)) + ": " + node.error().message;
    };
    const auto outcome = [&](Outcome how) { return node::encode(commit::Decided{tid, how, {}}); };
    const auto committed = outcome(Outcome::committed), aborted = outcome(Outcome::aborted);
    EXPECT_EQ(opened_with("node 1", node::kDecided, {committed, committed}), "");
    for (const auto& both : {std::vector{committed, aborted}, std::vector{aborted, committed}})
        EXPECT_TRUE(contains(opened_with("node 1", node::kDecided, both), "says the opposite"));
    EXPECT_TRUE(contains(opened_with("node 1", 77, {committed}), "corrupt: the record at LSN"));
    EXPECT_TRUE(
        contains(opened_with("node 1", node::kDecided, {{std::byte{1}}}), "has an unknown type"));
    EXPECT_TRUE(contains(opened_with("accounts", 0, {{std::byte{1}}}), "has no transaction id"));
    EXPECT_TRUE(contains(opened_with("accounts", node::kCheckpoint, {{std::byte{1}}}),
                         "is not a checkpoint"));
}

TEST_P(Trouble, NodesAndServicesThatCannotBe) {
    for (const NodeId id : {NodeId{0}, NodeId{1 | NodeId::kWithoutLog}})
        EXPECT_EQ(code_of(Node::open(path_, {.id = id, .log = options()})), Errc::invalid_argument);
    Accounts twin("left"), node_like("node 7"), again("again");
    EXPECT_EQ(code_of(again.add({{{1}, 1}, 1}, 1, 1)), Errc::failed);  // it is in no node
    EXPECT_EQ(code_of(again.write_checkpoint()), Errc::failed);
    EXPECT_EQ(code_of(Node::open(path_, node_options({&left_, &twin}))), Errc::invalid_argument);
    EXPECT_EQ(code_of(Node::open(path_, node_options({&node_like}))), Errc::invalid_argument);
    open_node({&again}, path_);
    EXPECT_EQ(code_of(Node::open(path_, node_options({&again}))), Errc::invalid_argument);
    class Unasked : public Service {
      public:
        Unasked() : Service("unasked", ServiceClass::standard, Keeps::records) {}
        void end(const Tid&, Ending) override {}
    } unasked;
    EXPECT_EQ(code_of(Node::open(path_, node_options({&unasked}))), Errc::invalid_argument);
    EXPECT_EQ(code_of(Node::open(path_, node_options({nullptr}))), Errc::invalid_argument);
}

TEST_P(Trouble, ATransactionThatOutlivesItsNodeHasAborted) {
    auto node = open_node();
    std::vector<Transaction> open;
    std::vector<Ending> endings;
    while (open.size() < 3)
        must(node->on_end(open.emplace_back(node->begin()).tid(), ServiceClass::standard, "a note",
                          [&](Ending how) { endings.push_back(how); }));
    open.erase(open.begin());
    node.reset();
    EXPECT_EQ(endings, std::vector(3, Ending::aborted));
    EXPECT_EQ(open.front().end().outcome, Outcome::aborted);
    EXPECT_EQ(code_of(open.front().commit()), Errc::aborted);
}

TEST_P(Trouble, WhatUsesANodeIsDestroyedBeforeIt) {
    const auto dies = [](const auto& body, const char* words) {
        EXPECT_EXIT(body(), testing::KilledBySignal(SIGABRT), words);
    };
    dies(
        [&] {
            auto node = open_node();
            std::optional<Work> work;
            {
                const Transaction transaction = node->begin();
                work.emplace(left_.work(transaction.tid()));
            }
            node.reset();
        },
        "every_work_is_destroyed_before_its_node");
}

// A program saves whenever space gets low, in whatever thread that is noticed.
TEST_P(Trouble, SeveralCheckpointsOfAServiceAtOnce) {
    const auto node = open_node();
    std::vector<std::thread> threads;
    for (int i = 0; i < 4; ++i)
        threads.emplace_back([&] {
            for (int saved = 0; saved < 100; ++saved) {
                const auto done = left_.write_checkpoint_of({});
                EXPECT_TRUE(done) << done.error().message;
            }
        });
    for (std::thread& thread : threads) thread.join();
}

}  // namespace
}  // namespace cinnabar::node_test

// T24: a pool that is restored from a copy does not know what other nodes have agreed on with it
// since the copy was made, and says so.
#include <ctime>

#include "cinnabar/copy.hpp"
#include "doubtful.hpp"

namespace cinnabar::node_test {
namespace {

class Restored : public NodeTest {
  protected:
    // The pool as it is now, in place of what becomes of it.
    void copy() { std::filesystem::copy_file(pool_, copy_); }
    void restore() {
        std::filesystem::remove(pool_);
        std::filesystem::rename(copy_, pool_);
    }
    Doubtful open(bool restored) { return {pool_, options(), {}, restored}; }

    static constexpr NodeLife kOther = Doubtful::kCoordinator;

    void SetUp() override {
        NodeTest::SetUp();
        pool_ = make_pool(1);
        copy_ = folder_ / "copy";
    }
    std::filesystem::path pool_, copy_;
};
INSTANTIATE_TEST_SUITE_P(Node, Restored, kBoth, log_test::medium_name);

// It has committed, and another node that voted asks.
TEST_P(Restored, T24_ACoordinatorDoesNotSayAborted) {
    open(false);
    copy();
    const Tid tid = open(false).commit_there();
    restore();
    for (const bool is_first : {true, false}) {  // it remembers that it was restored
        Doubtful node = open(is_first);
        EXPECT_GE(node.manager->life().incarnation, std::time(nullptr) - 60);
        node.manager->remote().receive(kOther, commit::Inquiry{tid, tid.birth, true});
        EXPECT_EQ(node.deaf.answer, commit::Answer::ask_operator);
        // Of its life since then it knows everything.
        const NodeLife now = node.manager->life();
        node.deaf.answer.reset();
        node.manager->remote().receive(kOther, commit::Inquiry{{now, 9}, now, true});
        EXPECT_EQ(node.deaf.answer, std::nullopt);
    }
}

// The caller does not say that the pool is restored. The second round copies a copy.
TEST_P(Restored, APoolThatACopyMadeIsRestoredAtItsFirstOpen) {
    open(false);
    for (const auto make : {copy_pool, salvage_pool}) {
        must(make(pool_, copy_, {}));
        const Tid tid = open(false).commit_there();
        restore();
        uint32_t first = 0;
        for (const uint32_t opened : {0u, 1u}) {
            Doubtful node = open(false);
            if (opened == 0) first = node.manager->life().incarnation;
            EXPECT_GT(first, tid.birth.incarnation);
            node.manager->remote().receive(kOther, commit::Inquiry{tid, tid.birth, true});
            EXPECT_EQ(node.deaf.answer, commit::Answer::ask_operator);
            EXPECT_EQ(node.alarms, "");
            EXPECT_EQ(node.manager->node_log().pool().restored(), first - 1);
        }
    }
}

// It heard that the transaction has committed, acknowledged that, and was forgotten.
TEST_P(Restored, T24_AVoterDoesNotBelieveWhoHasForgottenIt) {
    const Tid tid = open(false).vote(1, 5);
    copy();
    {
        Doubtful node = open(false);
        node.manager->remote().receive(kOther, commit::Ended{tid, Outcome::committed, {}});
        EXPECT_EQ(node.accounts.balance(1), 5);
    }
    restore();
    const commit::Ended presumed{tid, Outcome::aborted, {Reason::unknown, kOther.node}};
    {
        Doubtful node = open(true);
        node.manager->remote().peer_found(kOther);
        node.manager->remote().receive(kOther, presumed);
        node.manager->remote().receive(kOther, presumed);
        EXPECT_EQ(node.alarms, "transaction " + text_of(tid) +
                                   ": nobody knows any more how it ended: an operator has to "
                                   "decide\n");
        must(node.manager->operations().resolve(tid, Outcome::committed));
        EXPECT_EQ(node.accounts.balance(1), 5);
    }
    Doubtful node = open(false);  // still nobody knows whether the operator was right
    EXPECT_EQ(node.accounts.balance(1), 5);
    node.manager->remote().receive(kOther, presumed);
    EXPECT_TRUE(contains(node.alarms, "nobody knows any more whether that was right"));
    EXPECT_TRUE(node.manager->machine().transactions().empty());
}

// It may have worked on since the copy was made, and voted again.
TEST_P(Restored, WhatAVoterCommitsMayBeAPart) {
    const Tid tid = open(false).vote(1, 5);
    copy();
    restore();
    Doubtful node = open(true);
    for (int i = 0; i < 2; ++i)
        node.manager->remote().receive(kOther,
                                       commit::Ended{tid, Outcome::committed, {}, {{1}, 1}});
    EXPECT_EQ(node.accounts.balance(1), 5);
    EXPECT_TRUE(contains(node.alarms, "may not be in the copy")) << node.alarms;
    EXPECT_EQ(std::ranges::count(node.alarms, '\n'), 1);
}

// What it voted for is not in the copy: whoever tells it the outcome is not to wait for ever.
TEST_P(Restored, WhatHasCommittedWithoutItIsSaid) {
    open(false);
    copy();
    const Tid tid = open(false).vote(1);
    restore();
    Doubtful node = open(true);
    node.manager->remote().receive(kOther, commit::Ended{tid, Outcome::committed, {}, {{1}, 2}});
    EXPECT_TRUE(contains(node.alarms, "may not be in the copy")) << node.alarms;
    node.manager->remote().receive(
        kOther, commit::Ended{tid, Outcome::committed, {}, node.manager->life()});
    EXPECT_EQ(std::ranges::count(node.alarms, '\n'), 1);
}

// Who opens a salvaged pool says so, and each service whether it goes on without what is lost.
TEST_P(Restored, ASalvagedPoolMayHaveGaps) {
    const Change lost{0x5a17a9ed, 0x10057};
    {
        auto node = open_node({&left_, &right_}, pool_);
        for (const uint32_t account : {1u, lost.account, 1u}) {
            Transaction payment = node->begin();
            must(left_.add(payment.tid(), account, account == 1 ? 5 : lost.by));
            must(right_.add(payment.tid(), account, 7));
            must(payment.commit());
        }
    }
    flip_byte(pool_, offset_in_file(pool_, copy_of(std::as_bytes(std::span(&lost, 1)))));
    ASSERT_TRUE(must(salvage_pool(pool_, copy_)).gaps());

    const auto opened = [&](bool restored, bool bears_gaps) {
        Accounts left("left"), right("right");
        left.bears_gaps = right.bears_gaps = bears_gaps;
        alarms_.clear();
        NodeOptions with = node_options({&left, &right});
        with.restored = restored;
        const auto node = Node::open(copy_, with);
        if (!node) return std::string(name_of(node.error().code)) + ": " + node.error().message;
        return std::to_string(left.balance(1)) + " " + std::to_string(left.balance(lost.account)) +
               " " + std::to_string(right.balance(lost.account));
    };
    EXPECT_TRUE(contains(opened(false, true), "open the pool as restored")) << opened(false, true);
    EXPECT_TRUE(contains(opened(true, false), "gap: a gap of 64 bytes")) << opened(true, false);
    for (const bool is_first : {true, false}) {
        EXPECT_EQ(opened(is_first, true), "10 0 7");
        EXPECT_TRUE(contains(alarms_, "a gap of 64 bytes in stream 'transactions'")) << alarms_;
        EXPECT_EQ(std::ranges::count(alarms_, '\n'), 1) << alarms_;
    }
    // Nor does the gap matter to who reads nothing of it.
    class Indifferent : public Service {
      public:
        Indifferent() : Service("left", ServiceClass::two_phase, Keeps::records) {}
        Result<void> recover(Replay&) override { return {}; }
        void end(const Tid&, Ending) override {}
    } indifferent;
    must(Node::open(copy_, node_options({&indifferent})));
}

TEST_P(Restored, AnArchiveThatWasPutBackRaisesAnAlarm) {
    const auto archive = folder_ / "archive", older = folder_ / "older";
    {
        Log log = must(Log::open(pool_, options()));
        must(log.set_archive(archive));
        Stream stream = must(log.add_stream("s", Writers::one));
        const ServiceId keeper = must(log.add_service("s", "keeper"));
        for (const bool is_first : {true, false}) {
            must(stream.append(std::vector<std::byte>(300'000)));
            must(log.release(keeper, stream.durable()));
            if (is_first) std::filesystem::copy(archive, older);
        }
    }
    EXPECT_EQ(open(false).alarms, "");
    std::filesystem::remove_all(archive);
    std::filesystem::rename(older, archive);
    EXPECT_TRUE(contains(open(false).alarms, "the archive lacks the released records"));
}

// As after a crash that comes at once.
TEST_P(Restored, ItMayBeOpenedTwiceInASecond) {
    const uint32_t first = open(true).manager->life().incarnation;
    EXPECT_GT(open(true).manager->life().incarnation, first);
}

TEST_P(Restored, TheClockMustBeRight) {
    const auto lives = [&](uint32_t last) {
        return node::open_manager(must(Log::open(pool_, options())), {.id = {1}, .restored = true},
                                  {.last_life = last});
    };
    EXPECT_EQ(must(lives(1000))->life().incarnation, 1001u);
    const auto behind = lives(1001);
    ASSERT_EQ(code_of(behind), Errc::invalid_argument);
    EXPECT_TRUE(contains(behind.error().message, "correct the clock")) << behind.error().message;
    EXPECT_EQ(must(lives(1002))->life().incarnation, 1003u);
}

}  // namespace
}  // namespace cinnabar::node_test

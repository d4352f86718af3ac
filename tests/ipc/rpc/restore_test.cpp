// Two nodes meet after one of them was restored from a copy of its pool.
#include "members.hpp"

namespace cinnabar::ipc_test {
namespace {

using log_test::contains;

// The till owns and coordinates the payments, and the bank takes part.
class AfterARestore : public StoreNodes {
  protected:
    static constexpr uint64_t kBank = 1, kTill = 2;

    void SetUp() override {
        StoreNodes::SetUp();
        reopen(kBank);
        reopen(kTill);
        pay();
    }
    void TearDown() override {
        till_.reset();
        bank_.reset();
        StoreNodes::TearDown();
    }

    std::unique_ptr<StoreNode>& member(uint64_t id) { return id == kBank ? bank_ : till_; }
    void reopen(uint64_t id, bool is_restored = false) {
        member(id).reset();
        member(id) = start(id, id == kTill ? std::vector{kBank} : std::vector<uint64_t>(),
                           {.restored = is_restored});
    }
    Tid pay(
        const std::function<void()>& before_commit = [] {}, bool commits = true) {
        Transaction payment = till_->node().begin();
        const Attachment attached(payment.tid());
        must(till_->increment("sum"));
        must(call(*till_, *bank_, [&] { return bank_->increment("sum"); }));
        before_commit();
        commits ? must(payment.commit()) : payment.abort();
        EXPECT_TRUE(is_soon_idle(till_->node()) && is_soon_idle(bank_->node()));
        return payment.tid();
    }
    void back_up(uint64_t id) { std::filesystem::copy_file(pool_of(id), file_at("copy")); }
    void put_back(uint64_t id) {
        member(id).reset();
        std::filesystem::rename(file_at("copy"), pool_of(id));
    }
    void restore(uint64_t id) {
        put_back(id);
        reopen(id, true);
    }
    // The node remembers no earlier outcome after this, except in its log.
    void commit_many_at_till() {
        for (int i = 0; i < 4200; ++i) must(till_->node().begin().commit());
    }
    void release_log(uint64_t id) {
        must(member(id)->store.write_checkpoint());
        must(member(id)->store.write_checkpoint());
    }
    void expect_alarms(const std::string& text) {
        for (StoreNode* one : {till_.get(), bank_.get()})
            EXPECT_TRUE(soon([&] { return contains(one->alarms(), text); })) << one->alarms();
    }

    std::unique_ptr<StoreNode> bank_, till_;
};
INSTANTIATE_TEST_SUITE_P(Ipc, AfterARestore, testing::Values(log_test::kCacheLine),
                         log_test::medium_name);

TEST_P(AfterARestore, BothNodesNameTheCommitsThatTheCopyLacks) {
    for (const uint64_t id : {kTill, kBank}) {
        back_up(id);
        const Tid first = pay(), second = pay();
        restore(id);
        expect_alarms("has committed (" + text_of(first) + ", " + text_of(second) + "):");
        EXPECT_TRUE(contains(member(id)->alarms(), "this node was restored"));
        pay();
    }
}

TEST_P(AfterARestore, TheAlarmComesThoughBothHaveRestartedButNotAgainLater) {
    back_up(kTill);
    const Tid lost = pay();
    bank_.reset();
    restore(kTill);
    reopen(kTill);
    reopen(kBank);
    expect_alarms("(" + text_of(lost) + ")");
    till_.reset();
    reopen(kBank);
    release_log(kBank);
    reopen(kBank);
    reopen(kTill);
    pay();
    EXPECT_EQ(till_->alarms() + bank_->alarms(), "");
}

TEST_P(AfterARestore, ACopyThatLacksNothingGivesOnlyNotices) {
    back_up(kTill);
    restore(kTill);
    for (StoreNode* one : {till_.get(), bank_.get()}) {
        EXPECT_TRUE(soon([&] { return contains(one->notices(), "lacks no commit"); }));
        EXPECT_EQ(one->alarms(), "");
    }
}

TEST_P(AfterARestore, TheAlarmSaysIfNoLogNamesTheCommits) {
    back_up(kTill);
    pay();
    release_log(kBank);
    bank_.reset();
    restore(kTill);
    reopen(kTill);
    reopen(kBank);
    expect_alarms("which neither log names");
}

TEST_P(AfterARestore, TheAlarmSaysIfTheCopyMayContainWhatItNames) {
    release_log(kBank);
    back_up(kBank);
    pay();
    const Tid last = pay();
    restore(kBank);
    expect_alarms(" to " + text_of(last) + "); the copy has released its older records");
}

TEST_P(AfterARestore, APreparedParticipantLearnsACommitThatTheCoordinatorRemembers) {
    pay([&] { back_up(kBank); });
    release_log(kTill);
    restore(kBank);
    EXPECT_TRUE(is_soon_idle(bank_->node()));
    EXPECT_EQ(bank_->value("sum"), "2");
    EXPECT_FALSE(contains(bank_->alarms(), "an operator has to decide")) << bank_->alarms();
}

TEST_P(AfterARestore, APreparedParticipantLearnsACommitThatIsOnlyInTheCoordinatorsLog) {
    pay([&] { back_up(kBank); });
    commit_many_at_till();
    restore(kBank);
    EXPECT_TRUE(is_soon_idle(bank_->node()));
    EXPECT_EQ(bank_->value("sum"), "2");
}

TEST_P(AfterARestore, APreparedParticipantLearnsAnAbort) {
    pay([&] { back_up(kBank); }, false);
    restore(kBank);
    EXPECT_TRUE(is_soon_idle(bank_->node()));
    EXPECT_EQ(bank_->value("sum"), "1");
}

TEST_P(AfterARestore, AForgottenCommitIsNotPresumedToHaveAborted) {
    pay([&] { back_up(kBank); });
    release_log(kTill);
    commit_many_at_till();
    restore(kBank);
    EXPECT_TRUE(soon([&] { return contains(bank_->alarms(), "an operator has to decide"); }));
    const auto open = bank_->node().transactions();
    ASSERT_EQ(open.size(), 1U);
    EXPECT_EQ(open[0].state, TransactionState::in_doubt);
    EXPECT_TRUE(open[0].is_restored);
}

}  // namespace
}  // namespace cinnabar::ipc_test

// Services that overwrite their state, and refuse: what they did is undone once, at the end,
// since others may have committed in the same place.
#include <filesystem>
#include <functional>
#include <string>

#include "doubtful.hpp"
#include "fixture.hpp"
#include "in_place.hpp"

namespace cinnabar::node_test {
namespace {

constexpr uint32_t kCell = 1;

class Refusing final : public InPlace {
  public:
    using InPlace::InPlace;
    bool refuses = false;
    std::function<void()> when_asked;  // once, before it has answered

  protected:
    std::optional<Vote> vote(const Question&) override {
        if (const auto then = std::exchange(when_asked, nullptr)) then();
        return std::exchange(refuses, false) ? Vote::abort : Vote::recoverable;
    }
};

// Reads, and takes its time to vote.
class Slow final : public Service {
  public:
    Slow() : Service("slow", ServiceClass::two_phase) {}
    void read(const Tid& tid) { (void)must(enter(tid)); }
    std::function<void()> when_asked;

  protected:
    std::optional<Vote> vote(const Question&) override {
        if (const auto then = std::exchange(when_asked, nullptr)) then();
        return Vote::read_only;
    }
    void end(const Tid&, Ending) override {}
};

// The other node's transaction sets the cell to 2, and is refused. One of this node commits 5
// there.
class Undo : public NodeTest {
  protected:
    void SetUp() override {
        NodeTest::SetUp();
        crashed_ = path_.string() + ".crashed";
        node_.emplace(path_, options(), std::vector<Service*>{&slow_, &in_place_});
    }

    void call(uint32_t number, const std::function<void(const Tid&)>& handler) {
        node_->serve(1, number, EarlyVote::always, handler);
    }
    // One that comes while another one of the transaction is not through.
    node::Call begin_second_call() {
        const node::Call call{{tid_, tid_.birth, node_->manager->life(), 2, tid_.birth},
                              std::chrono::hours(1)};
        must(node_->manager->remote().admit(call));
        return call;
    }
    void abort() {
        node_->manager->remote().receive(tid_.birth, commit::Ended{tid_, Outcome::aborted, {}});
        EXPECT_TRUE(node_->manager->machine().transactions().empty());
    }
    void commit(int32_t value) {
        node::Branch& branch = node_->manager->begin({});
        must(in_place_.set(branch.tid, kCell, value));
        EXPECT_EQ(must(node_->manager->finish(branch, true)).outcome, Outcome::committed);
        EXPECT_EQ(cells_[kCell], value);
    }
    // What a crash would leave now.
    void crash() {
        std::filesystem::copy_file(path_, crashed_);
        crashed_cells_ = cells_;
        EXPECT_EQ(crashed_cells_[kCell], 5);
    }
    void expect_kept() {
        node_.reset();
        Refusing again("in place", crashed_cells_);
        Doubtful node(crashed_, options(), {&again});
        EXPECT_EQ(crashed_cells_[kCell], 5);
        node.manager->remote().receive(Doubtful::kCoordinator,
                                       commit::Ended{tid_, Outcome::aborted, {}});
        EXPECT_EQ(crashed_cells_[kCell], 5);
    }

    const Tid tid_{Doubtful::kCoordinator, 1};
    InPlace::Cells cells_, crashed_cells_;
    Slow slow_;
    Refusing in_place_{"in place", cells_};
    std::filesystem::path crashed_;
    std::optional<Doubtful> node_;
};
INSTANTIATE_TEST_SUITE_P(Node, Undo, kBoth, log_test::medium_name);

// Whatever comes while it votes, or behind its refusal: another call, and a checkpoint.
TEST_P(Undo, WhoRefusesUndoesAllAtTheEndAndOnce) {
    const auto set_and_save = [&](uint32_t number) {
        call(number, [&](const Tid& tid) { must(in_place_.set(tid, kCell, 3)); });
        must(in_place_.write_checkpoint(tid_));
    };
    commit(1);
    in_place_.refuses = true;
    in_place_.when_asked = [&] { set_and_save(2); };
    call(1, [&](const Tid& tid) { must(in_place_.set(tid, kCell, 2)); });
    set_and_save(3);
    EXPECT_EQ(cells_[kCell], 3);
    abort();
    EXPECT_EQ(cells_[kCell], 1);
    commit(5);
    crash();
    expect_kept();
}

// An operator could commit it otherwise.
TEST_P(Undo, WorkBehindAVoteIsNotInDoubtAfterACrash) {
    commit(5);
    call(1, [&](const Tid& tid) { must(in_place_.set(tid, kCell, 2)); });
    node_->serve(1, 2, EarlyVote::off, [&](const Tid& tid) { must(in_place_.set(tid, kCell, 3)); });
    std::filesystem::copy_file(path_, crashed_);
    crashed_cells_ = cells_;
    expect_kept();
}

// While one service votes, a second call comes; the other is asked when that is through.
TEST_P(Undo, NobodyIsAskedWhileItWorks) {
    commit(1);
    std::optional<node::Call> second;
    std::optional<Work> work;
    slow_.when_asked = [&] {
        second = begin_second_call();
        work.emplace(in_place_.work(tid_));
        must(in_place_.set(tid_, kCell, 2));
        in_place_.refuses = true;
    };
    call(1, [&](const Tid& tid) {
        slow_.read(tid);
        must(in_place_.set(tid, kCell + 1, 2));
    });
    EXPECT_TRUE(in_place_.refuses);
    EXPECT_EQ(cells_[kCell], 2);
    work.reset();
    node_->manager->remote().leave(second->tag, EarlyVote::always);
    EXPECT_FALSE(in_place_.refuses);
    abort();
    EXPECT_EQ(cells_[kCell], 1);
}

// The service waits before it refuses, and the transaction changes the same place again meanwhile.
TEST_P(Undo, WhatCameWhileItThoughtIsUndoneToo) {
    for (const bool still_works : {false, true}) {
        node_.reset();
        Refusing in_place("in place", cells_);
        // Each round needs its own pool, because a Tid that has left records cannot begin again.
        node_.emplace(make_pool(still_works ? 2 : 1), options(), std::vector<Service*>{&in_place});
        cells_[kCell] = 1;
        std::optional<node::Call> second;
        std::optional<Work> work;
        in_place.when_asked = [&] {
            in_place.refuses = true;
            second = begin_second_call();
            if (still_works) work.emplace(in_place.work(tid_));
            must(in_place.set(tid_, kCell, 3));
            if (!still_works) node_->manager->remote().leave(second->tag, EarlyVote::always);
        };
        call(1, [&](const Tid& tid) { must(in_place.set(tid, kCell, 2)); });
        work.reset();
        if (still_works) node_->manager->remote().leave(second->tag, EarlyVote::always);
        abort();
        EXPECT_EQ(cells_[kCell], 1) << still_works;
        node_.reset();
    }
}

// Asked early, it may say "not yet", also when its node is asked for good by then.
TEST_P(Undo, NotYetIsAnAnswerToAnEarlyQuestion) {
    class Thoughtful final : public Service {
      public:
        Thoughtful() : Service("thoughtful", ServiceClass::two_phase) {}
        void read(const Tid& tid) { (void)must(enter(tid)); }
        std::optional<Question> early;
        int asked = 0;

      protected:
        std::optional<Vote> vote(const Question& question) override {
            ++asked;
            if (!question.is_early()) return Vote::volatile_state;
            early.emplace(question);
            return {};
        }
        void end(const Tid&, Ending) override {}
    } thoughtful;
    node_.reset();
    Doubtful node(path_, options(), {&thoughtful});
    node.alarms.clear();  // The pool has another participant, which is not registered.
    node.serve(1, 1, EarlyVote::always, [&](const Tid& tid) { thoughtful.read(tid); });
    ASSERT_TRUE(thoughtful.early);
    node.serve(1, 2, EarlyVote::off, [&](const Tid& tid) { thoughtful.read(tid); });
    node.manager->remote().receive(tid_.birth, commit::Prepare{tid_, tid_.birth});
    thoughtful.early->answer(Vote::none);
    EXPECT_EQ(thoughtful.asked, 2);
    EXPECT_EQ(node.alarms, "");
    EXPECT_EQ(node.manager->machine().transactions().size(), 1u);
}

}  // namespace
}  // namespace cinnabar::node_test

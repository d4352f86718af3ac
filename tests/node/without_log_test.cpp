// A node of a process that has no pool: transactions over services that keep nothing.
#include <sys/wait.h>
#include <unistd.h>

#include <set>

#include "log/fixture.hpp"
#include "node/accounts.hpp"

namespace cinnabar::node_test {
namespace {

using log_test::code_of;
using log_test::contains;
using log_test::must;

// Windows on a screen: there until their transaction aborts, and gone with the process.
class Windows final : public Service {
  public:
    explicit Windows(std::string name) : Service(std::move(name), ServiceClass::two_phase) {}

    Result<void> open(const Tid& tid) {
        const auto work = enter(tid);
        if (!work) return fail(work.error());
        ++opening_[tid];
        return {};
    }

    int shown = 0;
    Vote answer = Vote::volatile_state;

  protected:
    std::optional<Vote> vote(const Question& question) override {
        if (answer == Vote::abort) opening_.erase(question.tid());
        return answer;
    }
    void end(const Tid& tid, Ending how) override {
        if (how == Ending::committed) shown += opening_[tid];
        opening_.erase(tid);
    }

  private:
    std::map<Tid, int> opening_;
};

TEST(WithoutLog, ServicesThatKeepNothingAgree) {
    Windows left("left"), right("right");
    const auto node = must(Node::open_without_log({.services = {&left, &right}}));
    EXPECT_EQ(node->log(), nullptr);
    for (const bool is_refused : {false, true}) {
        Transaction both = node->begin();
        must(left.open(both.tid()));
        must(right.open(both.tid()));
        right.answer = is_refused ? Vote::abort : Vote::volatile_state;
        const auto done = both.commit();
        EXPECT_EQ(done.has_value(), !is_refused);
        if (is_refused) {
            EXPECT_EQ(done.error().code, Errc::aborted);
        }
        EXPECT_EQ(both.end().cost, Cost{});
    }
    EXPECT_EQ(left.shown, 1);
    EXPECT_EQ(right.shown, 1);
}

TEST(WithoutLog, NoServiceKeepsRecords) {
    Accounts accounts("accounts");
    const auto node = Node::open_without_log({.services = {&accounts}});
    EXPECT_EQ(code_of(node), Errc::invalid_argument);
    EXPECT_TRUE(contains(node.error().message, "'accounts' keeps records, but the node has no log"))
        << node.error().message;
}

TEST(WithoutLog, T19_NoLifeIsLikeAnother) {
    std::set<NodeLife> lives;
    for (int i = 0; i < 200; ++i) {
        const NodeLife life = must(Node::open_without_log({}))->life();
        EXPECT_FALSE(life.node.has_log());
        lives.insert(life);
    }
    EXPECT_EQ(lives.size(), 200u);
}

TEST(WithoutLog, AForkedChildIsRefused) {
    Windows windows("windows");
    auto node = must(Node::open_without_log({.services = {&windows}}));
    std::optional<Transaction> before = node->begin();
    must(windows.open(before->tid()));
    const pid_t child = ::fork();
    if (child == 0) {
        ::alarm(20);
        bool is_right = code_of(before->commit()) == Errc::forked;
        Transaction its_own = node->begin();
        is_right &= code_of(windows.open(its_own.tid())) == Errc::forked;
        is_right &= code_of(its_own.commit()) == Errc::forked;
        is_right &= code_of(node->outcome(its_own.tid())) == Errc::forked;
        before.reset();
        node.reset();
        const auto fresh = must(Node::open_without_log({}));
        is_right &= fresh->begin().commit().has_value();
        ::_exit(is_right ? 0 : 1);
    }
    int status = -1;
    ASSERT_EQ(::waitpid(child, &status, 0), child);
    EXPECT_EQ(status, 0);
    must(before->commit());
    EXPECT_EQ(windows.shown, 1);
}

}  // namespace
}  // namespace cinnabar::node_test

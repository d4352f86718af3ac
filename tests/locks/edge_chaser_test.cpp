// Two machines, with each probe delivered by the test. Seeds rarely reach these orders.
#include "locks/edge_chaser.hpp"

#include <gtest/gtest.h>

namespace cinnabar {
namespace {

// One transaction waits here, and every transaction has called the other node and back.
struct ScriptedSite final : EdgeChaser::Site {
    ScriptedSite(NodeId id, NodeId peer, EdgeChaser::Request waiting)
        : other(peer), request(std::move(waiting)), chaser(id, *this) {}

    CallNeighbours neighbours_of(const Tid&) override {
        return {CallNeighbours::State::active, {other}, {other}};
    }
    std::vector<EdgeChaser::Request> requests_of(const Tid& tid) override {
        if (tid != request.age.tid) return {};
        return {request};
    }
    bool send(NodeId, const LockProbe& probe) override {
        sent.push_back(probe);
        return true;
    }
    void abort(const Tid&, uint64_t, const std::string& why) override { error = why; }
    void on_awaited(const Tid&) override {}
    void search_again(const TransactionAge&) override { ++further_searches; }
    void on_lost(const SearchReport&) override { ADD_FAILURE(); }
    std::chrono::milliseconds idle_time_of(const Tid&) override { return idle_time; }
    void on_idle(const SearchReport& report, std::chrono::milliseconds) override {
        idle_at.push_back(report.node);
    }

    void receive_from(ScriptedSite& sender) {
        for (const LockProbe& probe : std::exchange(sender.sent, {})) chaser.receive(other, probe);
    }

    NodeId other;
    EdgeChaser::Request request;
    EdgeChaser chaser;
    std::vector<LockProbe> sent;
    std::string error;
    int further_searches = 0;
    std::chrono::milliseconds idle_time{0};
    std::vector<NodeId> idle_at;
};

class EdgeChasing : public testing::Test {
  protected:
    void SetUp() override { first_.chaser.search(1, older_); }
    void deliver_all() {
        while (!first_.sent.empty()) {
            second_.receive_from(first_);
            first_.receive_from(second_);
        }
    }

    const TransactionAge older_{{}, {{{1}, 1}, 1}}, younger_{{}, {{{1}, 1}, 2}};
    ScriptedSite first_{{1}, {2}, {10, older_, {younger_}}};
    ScriptedSite second_{{2}, {1}, {20, younger_, {older_}}};
};

TEST_F(EdgeChasing, TheVictimsErrorNamesTheCycle) {
    deliver_all();
    EXPECT_EQ(first_.error, "");
    EXPECT_EQ(second_.error,
              "it is the youngest in a deadlock: it waits at node 2 for the older transaction "
              "1.1.1, which waits at node 1 for 1.1.2");
    EXPECT_EQ(first_.further_searches, 1);
}

TEST_F(EdgeChasing, AWaitThatEndedWhileTheProbeTravelledMakesNoVictim) {
    ++first_.request.number;  // A later request does not show that the waits have existed together.
    deliver_all();
    EXPECT_EQ(first_.error + second_.error, "");
    EXPECT_EQ(first_.further_searches, 1);
}

TEST_F(EdgeChasing, TheFirstNodeLearnsWhereATransactionIsIdle) {
    second_.idle_time = std::chrono::seconds(1);
    deliver_all();
    EXPECT_EQ(first_.idle_at.at(0), NodeId{2});
}

TEST_F(EdgeChasing, ASearchOfRelease050GetsNoSuchReport) {
    second_.idle_time = std::chrono::seconds(1);
    for (LockProbe& probe : first_.sent) probe.asks_for_idle = false;
    deliver_all();
    EXPECT_TRUE(first_.idle_at.empty());
}

}  // namespace
}  // namespace cinnabar

// Rules of the session core, step by step. Each case also runs with the rule's mutant.
#include <gtest/gtest.h>

#include <map>

#include "ipc/core/mutant.hpp"
#include "ipc/core/sessions.hpp"

namespace cinnabar::ipc {
namespace {

// The core of one node. The test plays the other nodes.
// NOLINTNEXTLINE(cppcoreguidelines-virtual-class-destructor): the class is final.
class Script final : private SessionEffects {
  public:
    explicit Script(NodeId id = {1})
        : core({.life = {id, 1}, .salt = 1, .register_id = 7}, false, *this) {}

    // The peer opens a session, and both ends complete the handshake as far as they may.
    SessionId accept(const Peer& peer) { return accept(hello_of(peer, ++secrets_)); }
    SessionId accept(const v1::Packet& hello) {
        const SessionId id = core.on_accepted(false);
        v1::Packet ready;
        ready.mutable_ready();
        core.on_packet(id, hello, true);
        core.on_packet(id, ready, true);
        settle();
        return id;
    }
    // The manager hears all that it is to be told.
    void settle() {
        while (telling_) std::exchange(telling_, nullptr)();
    }

    Sessions core;
    bool lacks_memory = false;  // For the next packet.
    std::vector<std::string> alarms;
    size_t lost_messages = 0;
    std::vector<SessionId> dialled;
    std::map<SessionId, std::string> ended;
    std::map<SessionId, v1::Packet> last_sent;

  private:
    void dial(SessionId id, const std::string& /*address*/) override { dialled.push_back(id); }
    void forget_address(const std::string& /*address*/) override {}
    void open_tunnel(SessionId /*id*/, const Leg& /*leg*/, bool /*is_opener*/) override {}
    void send(SessionId id, const v1::Packet& packet) override {
        if (std::exchange(lacks_memory, false)) throw std::bad_alloc();
        last_sent[id] = packet;
    }
    void post(SessionId /*id*/, Letter /*letter*/) override {}
    void end(SessionId id, const std::string& why) override { ended[id] = why; }
    void end_after_sending(SessionId id) override { ended[id] = "closed"; }
    void start_timer(std::chrono::milliseconds /*time*/, SessionTimer /*timer*/) override {}
    void on_taken(SessionId /*id*/, const Peer& peer) override {
        pools_[peer.life.node] = pool_of(peer);
    }
    void meet(Meeting meeting) override {
        telling_ = [this, meeting] { core.on_met(meeting, {}); };
    }
    void lose(SessionId /*id*/, const NodeLife& peer) override {
        telling_ = [this, peer] { core.on_lost(peer.node); };
    }
    void undelivered(std::vector<Letter> letters) override { lost_messages += letters.size(); }
    void drop_address_record(Lsn /*record*/) override {}
    void notice(const std::string& /*text*/) override {}
    void count_refusal(node::Refused /*why*/, const Error& /*error*/) override {}
    void alarm(const std::string& text) override { alarms.push_back(text); }
    std::optional<node::KnownPool> known_pool(NodeId node) const override {
        return pools_.contains(node) ? std::optional(pools_.at(node)) : std::nullopt;
    }
    bool is_congested(SessionId /*id*/) const override { return false; }
    bool is_genuine(SessionId /*id*/, const Peer& /*peer*/) const override { return true; }
    bool may_dial(const std::string& /*address*/) const override { return true; }
    uint64_t draw_secret() override { return ++secrets_; }

    std::function<void()> telling_;
    std::map<NodeId, node::KnownPool> pools_;
    uint64_t secrets_ = 0;
};

void expect_rule(Mutant mutant, const std::function<bool(Script&)>& holds) {
    for (const Mutant one : {mutant, Mutant::none}) {
        switched_on = one;
        Script script;
        EXPECT_EQ(holds(script), one == Mutant::none) << kMutantNames.at(static_cast<size_t>(one));
    }
}

constexpr Peer kSecond{.life = {{2}, 1}, .salt = 2}, kThird{.life = {{3}, 1}, .salt = 3};

TEST(SessionRule, ASecondProcessWithOneIdIsRefusedAndTheFirstKeepsItsSession) {
    expect_rule(Mutant::duplicate_id_accepted, [](Script& script) {
        const SessionId first = script.accept({.life = {{2}, 1}, .salt = 2, .file = 5});
        const SessionId second = script.accept({.life = {{2}, 2}, .salt = 9, .file = 6});
        return script.ended[second].find("two nodes have the same id 2") != std::string::npos &&
               script.core.met({2}).session == first;
    });
}

TEST(SessionRule, AProcessOnAnotherMachineIsMetWithoutAnAlarmWhenTheOldSessionHasEnded) {
    Script script;
    const Peer moved{.life = {{2}, 2}, .salt = 3, .pool = 4, .file = 6};
    const SessionId first = script.accept({.life = {{2}, 1}, .salt = 2, .pool = 4, .file = 5});
    for (int attempt = 0; attempt < 3; ++attempt) script.accept(moved);
    script.core.on_end(first, "nothing was received");
    script.settle();
    const SessionId second = script.accept(moved);
    EXPECT_EQ(script.core.met({2}).session, second);
    EXPECT_TRUE(script.alarms.empty());
}

TEST(SessionRule, AnotherPoolIsRefusedWithOneAlarm) {
    expect_rule(Mutant::other_pool_accepted, [](Script& script) {
        script.accept({.life = {{2}, 1}, .salt = 2, .pool = 4});
        SessionId last = kNoSession;
        for (int attempt = 0; attempt < 3; ++attempt)
            last = script.accept({.life = {{2}, 2}, .salt = 3, .pool = 5, .was_refused = true});
        return script.last_sent[last].refusal().is_other_pool() && script.alarms.size() == 1;
    });
}

// The restore has kept the pool's id and its runs.
TEST(SessionRule, TheOriginalIsRefusedAfterARestoredCopy) {
    Script script;
    script.accept({.life = {{2}, 11}, .salt = 2, .restored = 10, .pool = 4});
    const SessionId id = script.accept({.life = {{2}, 12}, .salt = 3, .restored = 0, .pool = 4});
    EXPECT_TRUE(script.last_sent[id].has_refusal());
}

TEST(SessionRule, AnOlderReleaseIsToldOfARefusalByTheLink) {
    Script script;
    script.accept({.life = {{2}, 2}, .salt = 2});
    const SessionId id = script.accept({.life = {{2}, 1}, .salt = 3, .knows_refusals = false});
    EXPECT_FALSE(script.last_sent.contains(id));
    EXPECT_TRUE(script.ended[id].starts_with("node 1 refuses node 2")) << script.ended[id];
}

TEST(SessionRule, AMessageThatHasWaitedForAFailedHandshakeIsReportedAsLost) {
    expect_rule(Mutant::loss_not_reported, [](Script& script) {
        const SessionId id = script.core.on_accepted(false);
        script.core.on_packet(id, hello_of(kSecond, 1), true);
        v1::Packet ready;
        ready.mutable_ready();
        script.core.on_packet(id, ready, true);
        EXPECT_TRUE(script.core.send({kSecond.life.node, commit::Prepare{}}));
        script.core.on_end(id, "the connection was reset");
        script.settle();
        return script.lost_messages == 1;
    });
}

TEST(SessionRule, ARestartedNodeReplacesItsSession) {
    Script script;
    const SessionId first = script.accept(kSecond);
    const SessionId second = script.accept({.life = {{2}, 2}, .salt = 9});
    EXPECT_EQ(script.ended[first], "replaced by a new session");
    EXPECT_EQ(script.core.met({2}).session, second);
}

TEST(SessionRule, OnlyAProcessOnTheSameFileIsARestart) {
    expect_rule(Mutant::other_file_is_restart, [](Script& script) {
        script.accept({.life = {{2}, 1}, .salt = 2, .file = 5});
        const SessionId restarted = script.accept({.life = {{2}, 2}, .salt = 3, .file = 5});
        for (int late = 0; late < 2; ++late)
            script.accept({.life = {{2}, 1}, .salt = 2, .file = 5});
        script.accept({.life = {{2}, 3}, .salt = 4, .file = 6});
        return script.core.met({2}).session == restarted && script.alarms.empty();
    });
}

TEST(SessionRule, AProcessThatEtcdHasAdmittedReplacesTheSession) {
    Script script;
    script.accept({.life = {{2}, 1}, .salt = 2, .register_id = 7, .file = 5});
    const SessionId id = script.accept({.life = {{2}, 2}, .salt = 3, .register_id = 7, .file = 6});
    EXPECT_EQ(script.core.met({2}).session, id);
}

// An older release names no file, so its duplicate passes for a restart.
TEST(SessionRule, AnAddressLeadsOnlyToTheProcessThatHasAnsweredThere) {
    expect_rule(Mutant::address_follows_id, [](Script& script) {
        Routes& routes = script.core.routes();
        routes.open({"east", "west"}, {});
        script.core.on_packet(script.dialled.at(0), hello_of(kSecond, 1), true);
        script.settle();
        script.core.on_packet(script.dialled.at(1), hello_of({.life = {{2}, 2}}, 2), true);
        script.settle();
        return routes.status_of("east").node == NodeId{} &&
               routes.status_of("west").node == NodeId{2};
    });
}

// Both have opened one. That of the lower node stays, even if the other's Ready comes last.
TEST(SessionRule, OfTwoSessionsAtOnceThatOfTheLowerNodeStays) {
    for (const bool is_own_ready_first : {false, true})
        for (const uint64_t own_id : {1, 9}) {
            Script script({own_id});
            script.core.routes().open({"there"}, {});
            const SessionId own = script.dialled.at(0), other = script.core.on_accepted(false);
            v1::Packet ready;
            ready.mutable_ready();
            script.core.on_packet(own, hello_of(kSecond, 1), true);
            script.settle();
            script.core.on_packet(other, hello_of(kSecond, 2), true);
            if (is_own_ready_first) script.core.on_packet(own, ready, true);
            script.core.on_packet(other, ready, true);
            script.settle();
            EXPECT_EQ(script.core.met({2}).session, own_id == 1 ? own : other);
        }
}

TEST(SessionRule, AnAddressIsTriedAgainAfterAnAttemptWithoutMemory) {
    Script script;
    script.core.routes().learn({2}, {"there"});
    script.lacks_memory = true;
    EXPECT_THROW(script.core.send({{2}, commit::Prepare{}}), std::bad_alloc);
    EXPECT_TRUE(script.core.send({{2}, commit::Prepare{}}));
    ASSERT_EQ(script.dialled.size(), 2U);
    script.core.on_end(script.dialled[0], "nothing was received");
    script.core.on_packet(script.dialled[1], hello_of(kSecond, 1), true);
    script.settle();
    EXPECT_EQ(script.core.met({2}).session, script.dialled[1]);
}

TEST(SessionRule, ANodeWithAnotherProtocolIsRefused) {
    expect_rule(Mutant::version_not_checked, [](Script& script) {
        v1::Packet hello = hello_of(kSecond, 1);
        hello.mutable_hello()->set_version_min(2);
        hello.mutable_hello()->set_version_max(2);
        const SessionId id = script.accept(hello);
        return script.ended[id].starts_with("incompatible protocol versions");
    });
}

TEST(SessionRule, ANodeWithAnotherRegisterIsRefused) {
    expect_rule(Mutant::register_not_checked, [](Script& script) {
        const SessionId id = script.accept({.life = {{2}, 1}, .register_id = 8});
        return script.ended[id].find("different decision registers") != std::string::npos;
    });
}

TEST(SessionRule, ANodeThatRelaysPassesTheEndOfACarrierOn) {
    expect_rule(Mutant::tunnel_outlives_carrier, [](Script& script) {
        const SessionId from = script.accept(kSecond), to = script.accept(kThird);
        v1::Piece open;
        open.mutable_open()->add_nodes(3);
        script.core.on_packet(from, packet_with(5, open), true);
        EXPECT_TRUE(script.last_sent[to].piece().has_open());
        script.core.on_end(from, "it has broken");
        return script.last_sent[to].piece().has_end();
    });
}

}  // namespace
}  // namespace cinnabar::ipc

// Where only its caller can reach a node, the coordinator's words go down the tree of calls.
#include <optional>

#include "branches.hpp"
#include "certified.hpp"
#include "ipc/core/relay.hpp"
#include "ipc/link/packet_stream.hpp"
#include "opening.hpp"

namespace cinnabar::ipc_test {
namespace {

// 1 knows 2, which knows 3, which knows 4; all have certificates.
class Relayed : public Certified<IpcTest> {
  protected:
    void start_all(bool peers_only = true) {
        peers_only_ = peers_only;
        for (const uint64_t id : {4, 3, 2, 1}) start(id);
    }
    GrpcOptions as_node(uint64_t id) {
        const std::string name = std::to_string(id);
        if (!signed_.contains(id)) signed_[id] = sign("n" + name, "node/" + name);
        return {.certificates = signed_[id],
                .early_vote = EarlyVote::always,
                .peers_only = peers_only_};
    }
    void start(uint64_t id) {
        const auto next = id < 4 ? std::vector<NodeId>{{id + 1}} : std::vector<NodeId>{};
        expect_peers(*chain_[id].emplace(town_, NodeId{id}, next, as_node(id)).node, next);
    }
    Node& node(uint64_t id) { return chain_[id]->node->node(); }
    Transaction call_all() {
        Transaction change = node(1).begin(std::chrono::hours(1));
        const Attachment attached(change.tid());
        EXPECT_TRUE(add(*chain_[1]->node, at(2), 1, {3, 4}).ok());
        return change;
    }
    void commit_all() {
        must(call_all().commit());
        ASSERT_TRUE(is_soon_idle(node(1)));
    }
    bool has_soon_peers(uint64_t id, uint64_t count) {
        return soon([&] { return node(id).counters().peers == count; });
    }

    bool peers_only_ = true;
    std::map<uint64_t, Certificates> signed_;
    std::optional<Branch> chain_[5];
};
INSTANTIATE_TEST_SUITE_P(Ipc, Relayed, testing::Values(log_test::kCacheLine),
                         log_test::medium_name);

TEST_P(Relayed, WhoDoesNotAnswerAtItsAddressIsReachedByItsCallersUntilItDoes) {
    start_all(false);
    std::filesystem::rename(folder_ / "4", folder_ / "hidden");  // its caller keeps the connection
    commit_all();
    EXPECT_EQ(chain_[4]->balance(), 1);
    // By 2 and 3; or by 3 alone, if its vote has come before the address has failed.
    EXPECT_TRUE(chain_[1]->has_noticed("node 4.1 is reached via:"));
    std::filesystem::rename(folder_ / "hidden", folder_ / "4");
    ASSERT_TRUE(chain_[4]->has_noticed("lost node 1.1\nconnected to node 1.1"));
    chain_[3].reset();
    EXPECT_TRUE(chain_[4]->has_noticed("lost node 3"));
    std::this_thread::sleep_for(milliseconds(200));
    EXPECT_EQ(node(4).counters().peers, 1u);
}

// As "localhost:7000" is on another machine: the coordinator itself, or some other node.
TEST_P(Relayed, TheAddressMeansSomebodyElseToTheCoordinator) {
    start_all(false);
    for (const auto& [name, means] : {std::pair("3", "1"), {"4", "2"}}) {
        std::filesystem::remove(folder_ / name);
        std::filesystem::create_symlink(means, folder_ / name);
    }
    commit_all();
    EXPECT_EQ(chain_[3]->balance() + chain_[4]->balance(), 2);
    EXPECT_EQ(chain_[1]->refused("malformed"), 0u);
}

// T26: a node between restarts, and answers for nobody.
TEST_P(Relayed, AVoterWaitsForTheNodeBetweenAndHearsTheTruth) {
    start_all();
    commit_all();
    {
        Transaction change = call_all();
        chain_[4].reset();
        must(change.commit());  // its vote has come with the reply
    }
    chain_[1].reset();
    chain_[3].reset();
    start(4);
    start(1);
    EXPECT_TRUE(chain_[1]->has_noticed("no session with via:"));
    EXPECT_EQ(node(4).transactions().at(0).state, TransactionState::in_doubt);
    start(3);
    EXPECT_TRUE(is_soon_idle(node(1)));
    EXPECT_EQ(chain_[4]->balance(), 2);
}

// T39: nobody has a record of the transaction but the voter, which knows no way.
TEST_P(Relayed, ALaterLifeTakesTheRouteAgain) {
    start_all();
    commit_all();
    {
        const Transaction change = call_all();
        chain_[4].reset();
    }
    for (auto& branch : chain_) branch.reset();
    start(4);
    EXPECT_EQ(node(4).transactions().at(0).state, TransactionState::in_doubt);
    for (const uint64_t id : {3, 2, 1}) start(id);
    EXPECT_TRUE(is_soon_idle(node(4)));
    EXPECT_EQ(chain_[4]->balance(), 1);
}

TEST_P(Relayed, BothEndsHearThatANodeBetweenIsLost) {
    start_all();
    commit_all();
    chain_[2].reset();
    EXPECT_TRUE(has_soon_peers(1, 0) && has_soon_peers(4, 1));
    start(2);
    ASSERT_TRUE(has_soon_peers(1, 3) && has_soon_peers(4, 2));
    commit_all();
}

// The coordinator hears of 4 only with the vote of 3, in a session that is relayed itself.
TEST_P(Relayed, ARelayedSessionCarriesAnother) {
    start_all();
    chain_[3]->before_reply = [](grpc::ServerContext& context) { context.TryCancel(); };
    Transaction change = node(1).begin();
    const Attachment attached(change.tid());
    EXPECT_FALSE(add(*chain_[1]->node, at(2), 1, {3, 4}).ok());
    must(change.commit());
    EXPECT_EQ(chain_[4]->balance_after(0), 1);
    EXPECT_TRUE(chain_[1]->has_noticed("is reached via:3/4"));
}

// T40: it would not come back, and 4 would wait for ever.
TEST_P(Relayed, NobodyIsBoundBehindAProcessWithoutALog) {
    start_all();
    const auto from = must(GrpcNode::open_without_log(
        {}, {.peers = {at(1), at(4)}, .certificates = sign("client", "client")}));
    expect_peers(*from, {{1}, {4}});
    Transaction change = must(from->begin_at(at(1)));
    const Attachment attached(change.tid());
    ASSERT_TRUE(add(*from, at(4), 1).ok());
    EXPECT_EQ(code_of(change.commit()), Errc::aborted);
    EXPECT_EQ(change.end().cause, (Cause{Reason::node_lost, {4}}));
    EXPECT_TRUE(is_soon_idle(node(4)));
}

// As with `cinnabar serve`: the reports come by the client, and the coordinator knows nobody.
TEST_P(Relayed, TheRouteBeginsBehindTheClient) {
    start_all(false);
    chain_[1].emplace(town_, NodeId{1}, std::vector<NodeId>{}, as_node(1));
    for (const char* name : {"3", "4"}) std::filesystem::remove(folder_ / name);
    const auto from = must(GrpcNode::open_without_log(
        {}, {.peers = {at(1), at(2)}, .certificates = sign("client", "client")}));
    expect_peers(*from, {{1}, {2}});
    Transaction change = must(from->begin_at(at(1)));
    const Attachment attached(change.tid());
    ASSERT_TRUE(add(*from, at(2), 1, {3, 4}).ok());
    must(change.commit());
    EXPECT_EQ(chain_[4]->balance_after(0), 1);
}

// --- a neighbour that does as it likes ----------------------------------------------------------

Packet piece_of(uint64_t tunnel, const std::string& data) {
    Packet packet;
    packet.mutable_piece()->set_tunnel(tunnel);
    packet.mutable_piece()->set_data(data);
    return packet;
}
Packet opening_of(uint64_t tunnel, const std::vector<uint64_t>& route = {}) {
    Packet packet = piece_of(tunnel, "");
    packet.mutable_piece()->mutable_open()->mutable_nodes()->Add(route.begin(), route.end());
    return packet;
}
std::string framed(const Packet& packet) {
    const auto length = static_cast<uint32_t>(packet.ByteSizeLong());
    return std::string(reinterpret_cast<const char*>(&length), 4) + packet.SerializeAsString();
}

// T41
TEST_P(Relayed, WhoIsBetweenCannotSpeakForTheCoordinator) {
    start(4);
    make_authority("own");
    Opening between(at(4), as_node(5));
    ASSERT_TRUE(between.say(hello()) && between.say(ready()));
    uint64_t tunnel = 0;
    const auto pose_with = [&](const Certificates& files) {
        between.tell(opening_of(++tunnel));
        ipc::Seal seal = must(ipc::Seals(files).make(ipc::Side::opens));
        for (auto turn = must(seal.turn(framed(hello(1, 1)), {})); turn.heard.empty();) {
            const v1::Piece answer = between.say(piece_of(tunnel, turn.to_carry)).value().piece();
            if (answer.has_end()) return answer.end();
            turn = must(seal.turn({}, answer.data()));
        }
        return std::string("believed");
    };
    EXPECT_EQ(pose_with(*as_node(5).certificates), "the certificate does not belong to node 1");
    EXPECT_EQ(pose_with(sign("forged", "node/1", "own")),
              "TLS failed: certificate verify failed (the other side's chain: unable to get local "
              "issuer certificate)");
    between.tell(opening_of(99));
    EXPECT_TRUE(between.say(piece_of(99, framed(hello(1, 1)))).value().piece().has_end());
    EXPECT_EQ(pose_with(*as_node(1).certificates), "believed");
    EXPECT_EQ(chain_[4]->refused("identity"), 3u);
}

TEST_P(Relayed, ASessionWithAConnectionDoesNotGiveWay) {
    const Branch server(town_, {2}, {});
    Opening direct(at(2)), between(at(2));
    ASSERT_TRUE(direct.say(hello(1, 6)) && direct.say(ready()));
    ASSERT_TRUE(between.say(hello()) && between.say(ready()));
    between.tell(opening_of(1));
    const std::string said = framed(hello(1, 6));
    for (const char byte : said.substr(0, 9)) between.tell(piece_of(1, {byte}));
    EXPECT_TRUE(between.say(piece_of(1, said.substr(9))).value().piece().has_data());
    EXPECT_EQ(between.say(piece_of(1, framed(ready()))).value().piece().end(),
              "a session already exists");
}

// What is left of a client's route may begin at a node that the coordinator cannot reach.
TEST_P(Relayed, AUselessRouteDoesNotReplaceAGoodOne) {
    start_all();
    Transaction change = call_all();
    const GrpcOptions as_client{.certificates = sign("client", "client")};
    const auto trust = must(ipc::Trust::make(as_client));
    Opening other(at(1), as_client);
    ASSERT_TRUE(other.is_taken_for(trust.life_without_log(), trust.salt()) && other.say(ready()));
    ipc::ProtoWriter hearsay;
    ipc::encode({{NodeId{3}, {at(3), {{9}}}}, {NodeId{4}, {at(4), {}}}}, hearsay);
    other.tell(ipc::parse_packet(hearsay.view()).value());
    ASSERT_TRUE(other.say(opening_of(1)));  // by the answer the hearsay has been heard
    must(change.commit());
    EXPECT_EQ(chain_[4]->balance_after(0), 1);
}

// Its hello would give its salt away.
TEST_P(Relayed, WhoDoesNotServeTakesNone) {
    const Branch server(town_, {2}, {});
    const auto victim = client({{2}});
    Opening other(at(2));
    ASSERT_TRUE(other.say(hello()) && other.say(ready()));
    const auto answer = other.say(opening_of(1, {victim->node().life().node.value}));
    EXPECT_TRUE(log_test::contains(answer.value().piece().end(), "does not accept sessions"));
}

TEST_P(Relayed, OneThatIsSwallowedEndsAndOneThatIsIdleStays) {
    start_all();
    commit_all();
    Opening between(at(4), as_node(5));
    ASSERT_TRUE(between.say(hello()) && between.say(ready()));
    EXPECT_TRUE(log_test::contains(between.say(opening_of(1)).value().piece().end(),
                                   "nothing was received"));
    EXPECT_FALSE(log_test::contains(chain_[1]->notices(), "lost node"));
}

TEST_P(Relayed, AFloodEndsItsTunnelAndNotTheCarrier) {
    Branch server(town_, {2}, {});
    Opening slow(at(2)), other(at(2));
    ASSERT_TRUE(slow.say(hello(1, 6)) && slow.say(ready()));
    ASSERT_TRUE(other.say(hello()) && other.say(ready()));
    other.tell(opening_of(1, {6}));
    for (int i = 0; i < 25'000; ++i) other.tell(piece_of(1, std::string(2000, 'x')));
    EXPECT_EQ(other.say({}).value().piece().end(),
              "node 2 is congested: too much data is waiting to be relayed");
    EXPECT_FALSE(log_test::contains(server.notices(), "lost node"));
}

TEST_P(Relayed, WhatCannotBeEndsItsTunnelAlone) {
    const Branch far(town_, {3}, {}), server(town_, {2}, {{3}});
    expect_peers(*server.node, {{3}});
    Opening other(at(2));
    ASSERT_TRUE(other.say(hello()) && other.say(ready()));
    const auto expect_end = [&](const Packet& packet, const char* why) {
        const std::string said = other.say(packet).value().piece().end();
        EXPECT_TRUE(log_test::contains(said, why)) << said;
    };
    other.tell(piece_of(1, "of no tunnel"));
    expect_end(opening_of(1, {3, 9}), "node 3 has no session with node 9");
    expect_end(opening_of(2, {3, 2, 3}), "an invalid route");
    for (uint64_t tunnel = 3; tunnel <= 6; ++tunnel) other.tell(opening_of(tunnel, {3}));
    expect_end(piece_of(3, {1, 4, 0, 0}), "too long");  // for a hello: 1025 bytes
    expect_end(piece_of(4, {1, 0, 0, 0, 7}), "is malformed");
    expect_end(piece_of(5, std::string(ipc::kPieceBytesMax + 1, 0)), "a malformed packet");
    expect_end(opening_of(6), "a malformed packet");
    for (uint64_t tunnel = 100; tunnel < 100 + 1024; ++tunnel) other.tell(opening_of(tunnel));
    expect_end(opening_of(7), "limit of relayed sessions");
    must(client({{2}})->begin_at(at(2)));
}

}  // namespace
}  // namespace cinnabar::ipc_test

// Where only its caller can reach a node, the coordinator's words go down the tree of calls.
#include <optional>

#include "branches.hpp"
#include "certified.hpp"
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

// Only its caller names the identity of node 4, whose certificate is for another host.
TEST_P(Relayed, WhoDoesNotAnswerAsTheLearntHostIsReachedByItsIdentity) {
    peers_only_ = false;
    signed_[4] = sign("n4", "node/4", "authority", 2, "DNS:other.invalid");
    start(4);
    GrpcOptions caller = as_node(3);
    caller.peer_identities[at(4)] = "node/4";
    expect_peers(*chain_[3].emplace(town_, NodeId{3}, std::vector<NodeId>{{4}}, caller).node,
                 {{4}});
    start(2);
    start(1);
    commit_all();
    EXPECT_EQ(chain_[4]->balance(), 1);
    EXPECT_TRUE(chain_[1]->has_noticed("node 4.1 is reached via:"));
}

// The coordinator never hears of 4, because the reply of 3 is lost.
TEST_P(Relayed, ALostReplyAbortsBehindTheRelay) {
    start_all();
    chain_[3]->before_reply = [](grpc::ServerContext& context) { context.TryCancel(); };
    Transaction change = node(1).begin(std::chrono::hours(1));
    const Attachment attached(change.tid());
    EXPECT_FALSE(add(*chain_[1]->node, at(2), 1, {3, 4}).ok());
    EXPECT_EQ(code_of(change.commit()), Errc::aborted);
    EXPECT_TRUE(is_soon_idle(node(4)));
    EXPECT_EQ(chain_[4]->balance(), 0);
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

}  // namespace
}  // namespace cinnabar::ipc_test

// Sessions packet by packet: the test plays nodes that say what they like.
#include "ipc/tls/trust.hpp"
#include "verify/session/stage.hpp"

namespace cinnabar::cluster {
namespace {

using v1::Packet;

constexpr NodeLife kStranger{{7}, 1}, kOther{{8}, 1};
constexpr uint64_t kSessionSecret = 77, kKey = 5;

Packet hello(const NodeLife& life = kStranger, uint64_t salt = 1) {
    return ipc::hello_of({.life = life, .salt = salt, .knows_refusals = false}, kSessionSecret);
}
Packet hello_with_versions(uint32_t lowest, uint32_t highest) {
    Packet packet = hello();
    packet.mutable_hello()->set_version_min(lowest);
    packet.mutable_hello()->set_version_max(highest);
    return packet;
}
Packet ready() {
    Packet packet;
    packet.mutable_ready();
    return packet;
}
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
bool contains(std::string_view text, std::string_view part) {
    return text.find(part) != std::string_view::npos;
}

class Strangers : public Stage {
  protected:
    // The test's end of a connection to a node.
    // NOLINTNEXTLINE(cppcoreguidelines-virtual-class-destructor): the class is final.
    class Line final : private ipc::Session::Hearer {
      public:
        Line(Strangers& test, uint64_t node)
            : test_(test),
              node_(node),
              link_(std::make_shared<SimulatedLink>(test.cluster(), test.member(kClient),
                                                    static_cast<Hearer&>(*this))) {
            test.network().dial(test.member(kClient), link_, {node});
        }

        void tell(const std::string& packet) {
            link_->send_bytes(packet, {}, ipc::Urgency::immediate);
        }
        void tell(const Packet& packet) { tell(packet.SerializeAsString()); }
        void tell(const commit::Message& message, uint64_t proof = 0) {
            ipc::ProtoWriter bytes;
            bytes.nested(Packet::kMessagesFieldNumber, [&] { ipc::encode(message, proof, bytes); });
            tell(std::string(bytes.view()));
            test_.settle(kCallTimeout);
        }
        // These return nothing if no packet arrives.
        std::optional<Packet> receive(microseconds time = kCallTimeout) {
            if (heard_.empty()) test_.settle(time);
            if (heard_.empty()) return {};
            Packet first = heard_.front();
            heard_.pop_front();
            return first;
        }
        std::optional<Packet> say(const Packet& packet) { return tell(packet), receive(); }
        bool opens_as(const NodeLife& life, uint64_t salt = 1) {
            life_ = life;
            return say(hello(life, salt)) && say(ready());
        }
        // Returns whether the node has admitted the call.
        bool calls(const Tid& tid, const NodeLife& coordinator, uint32_t items = 0) {
            static const std::array jobs = {Job{{1}, 0}, Job{{1}, 1}};
            const node::Call call{
                {tid, life_, test_.member(node_).life(), 1, coordinator}, kLongDeadline, kKey};
            ipc::ProtoWriter tag;
            encode(ipc::TaggedCall{call, kSessionSecret}, tag);
            const std::string payload = test_.network().name_of(jobs.at(items));
            ipc::ProtoWriter head;
            encode_head({.data = payload, .size = payload.size(), .tag = tag.view(), .name = "job"},
                        head);
            tell(std::string(head.view()) + payload);
            return receive().value().response().error() == 0;
        }
        void close() {
            test_.cluster().count_cut();
            link_->close();
            test_.settle(kCallTimeout);
        }

        std::string why;  // The reason for its end.

      private:
        void hear_begin(const std::shared_ptr<ipc::Session>& /*session*/) override {}
        ipc::Heard hear(const std::shared_ptr<ipc::Session>& /*session*/,
                        ipc::Packets packets) override {
            for (const std::string_view packet : packets)
                heard_.push_back(ipc::parse_packet(packet).value());
            return {};
        }
        void hear_end(const std::shared_ptr<ipc::Session>& /*session*/,
                      const std::string& reason) override {
            why = reason;
        }

        Strangers& test_;
        const uint64_t node_;
        const std::shared_ptr<SimulatedLink> link_;
        NodeLife life_;
        std::deque<Packet> heard_;
    };

    Line& dial(uint64_t node) { return lines_.emplace_back(*this, node); }
    Line& session_with(uint64_t node, const NodeLife& as = kStranger) {
        Line& line = dial(node);
        EXPECT_TRUE(line.opens_as(as)) << line.why;
        return line;
    }

  private:
    std::deque<Line> lines_;
};

// --- The handshake ------------------------------------------------------------------------------

TEST_F(Strangers, OneThatCannotBeUnderstoodIsToldWhy) {
    open({});
    const auto refusal = [&](const Packet& packet) {
        Line& line = dial(2);
        EXPECT_FALSE(line.say(packet));
        return line.why;
    };
    EXPECT_TRUE(contains(refusal(hello_with_versions(2, 2)), "one side supports 2 to 2"));
    EXPECT_TRUE(contains(refusal(hello({{0}, 1})), "invalid node id"));
    cluster().take("a second node has an id");
    EXPECT_TRUE(contains(refusal(hello({{2}, 1})), "two nodes have the same id 2"));
    EXPECT_TRUE(contains(refusal(ready()), "must begin with a hello"));
}

TEST_F(Strangers, ALaterVersionThatKnowsThisOneIsMet) {
    open({});
    EXPECT_EQ(dial(2).say(hello_with_versions(1, 7)).value().hello().version_max(), 1U);
}

// Both have said hello before either is ready.
TEST_F(Strangers, ASecondClientWithOneIdDoesNotEndTheFirstOnesSession) {
    open({});
    const NodeId id{NodeId::kWithoutLog | 99};
    Line &first = dial(2), &second = dial(2);
    ASSERT_TRUE(second.say(hello({id, 2}, 2)) && first.opens_as({id, 1}));
    EXPECT_FALSE(second.say(ready()));
    EXPECT_TRUE(contains(second.why, "has taken this node id") && first.why.empty());
}

TEST_F(Strangers, ASecondNodeWithOneIdIsRefusedDuringAndAfterTheFirstOnesSession) {
    open({{1, 2}});
    const Tid tid = work({{1}, 1, {{{2}}}});
    const NodeLife first = member(1).life();
    cluster().take("a second node has an id");
    for (const bool is_first_up : {true, false}) {
        Line& second = dial(2);
        EXPECT_FALSE(second.opens_as(first));
        EXPECT_TRUE(contains(second.why, "two nodes have the same id 1: "));
        EXPECT_TRUE(!is_first_up || commit(tid) == Outcome::committed);
        stop({{1}});
        settle();
    }
}

// The other node holds its answers until it has Ready, and may exit before that.
TEST_F(Strangers, NoMessageOvertakesReady) {
    open({});
    Line& first = session_with(2);
    ASSERT_TRUE(first.calls({kStranger, 1}, kStranger, 1));
    first.close();
    Line& second = dial(2);
    ASSERT_TRUE(second.say(hello({kStranger.node, 2})));
    EXPECT_TRUE(second.say(ready()).value().has_ready());
    EXPECT_TRUE(second.receive().value().messages(0).has_inquiry());
}

// --- Who may say what ---------------------------------------------------------------------------

// T43. The client has not named a coordinator. A proof that another node has sent is of no use.
TEST_F(Strangers, OnlyANodeThatTakesPartCanNameItselfTheCoordinator) {
    open({});
    Line& owner = session_with(4, kOther);
    const Tid tid{kOther, 1};
    ASSERT_TRUE(owner.calls(tid, {}, 1));
    Line& stranger = session_with(4);
    for (const uint64_t proof : {uint64_t{0}, ipc::proof_of_key(kKey, kOther.node)}) {
        stranger.tell(commit::Prepare{tid, kStranger}, proof);
        stranger.tell(commit::Ended{tid, Outcome::aborted, {}}, proof);
    }
    EXPECT_EQ(counters(4).refused.at("stranger"), 4U);
    EXPECT_EQ(transactions(4).at(0).state, TransactionState::active);
}

// T44: the coordinator has restarted, and a voter has not heard of the abort.
class OldTid : public Strangers, public testing::WithParamInterface<bool> {};
INSTANTIATE_TEST_SUITE_P(Session, OldTid, testing::Bool());

TEST_P(OldTid, DoesNotAnswerForTheEarlierTransaction) {
    open({{1, 2}, {kClient, 1}, {kClient, 2}});
    const Tid tid = work({{kClient}, 0, {{{1}, 0}, {{2}}}});
    const NodeLife earlier = member(1).life();
    stop({{1}, {2}});
    start(1);
    Line& stranger = session_with(1);
    EXPECT_FALSE(stranger.calls({earlier, 1}, kStranger)) << "it would speak as the owner";
    EXPECT_FALSE(stranger.calls(tid, member(kClient).life())) << "no client coordinates";
    ASSERT_TRUE(stranger.calls(tid, kStranger));
    if (GetParam()) stranger.tell(commit::Ended{tid, Outcome::committed, {}});
    start(2);
    EXPECT_TRUE(transactions(2).empty());
    EXPECT_EQ(commits_at(2), 0U);
}

TEST_F(Strangers, ALaterIncarnationOfTheOwnerIsOne) {
    open({});
    const Tid tid{kOther, 1};
    ASSERT_TRUE(session_with(2).calls(tid, kStranger, 1));
    session_with(2, {kOther.node, 2}).tell(commit::Ended{tid, Outcome::aborted, {}});
    EXPECT_TRUE(has_said(2, "node 8 is not authorised to send 'ended'"));
}

// --- Tunnels ------------------------------------------------------------------------------------

TEST_F(Strangers, ASessionWithAConnectionDoesNotGiveWayToATunnel) {
    open({});
    session_with(2, kOther);
    Line& relay = session_with(2);
    relay.tell(opening_of(1));
    const std::string said = framed(hello(kOther));
    for (const char byte : said.substr(0, 9)) relay.tell(piece_of(1, {byte}));
    EXPECT_TRUE(relay.say(piece_of(1, said.substr(9))).value().piece().has_data());
    EXPECT_EQ(relay.say(piece_of(1, framed(ready()))).value().piece().end(),
              "a session already exists");
}

// Its hello would give its salt away.
TEST_F(Strangers, ANodeThatDoesNotServeTakesNoTunnel) {
    open({{kClient, 2}}, Reach::open, {.clients_serve = false});
    const auto answer = session_with(2).say(opening_of(1, {member(kClient).life().node.value}));
    EXPECT_TRUE(contains(answer.value().piece().end(), "does not accept sessions"));
}

TEST_F(Strangers, AMalformedPieceEndsOnlyItsTunnel) {
    open({{2, 3}});
    Line& line = session_with(2);
    const auto expect_end = [&](const Packet& packet, const char* why) {
        const std::string said = line.say(packet).value().piece().end();
        EXPECT_TRUE(contains(said, why)) << said;
    };
    line.tell(piece_of(1, "of no tunnel"));
    expect_end(opening_of(1, {3, 9}), "node 3 has no session with node 9");
    expect_end(opening_of(2, {3, 2, 3}), "an invalid route");
    for (uint64_t tunnel = 3; tunnel <= 6; ++tunnel) line.tell(opening_of(tunnel, {3}));
    expect_end(piece_of(3, {1, 4, 0, 0}), "too long");  // A hello has at most 1,024 bytes.
    expect_end(piece_of(4, {1, 0, 0, 0, 7}), "is malformed");
    expect_end(piece_of(5, std::string(ipc::kPieceBytesMax + 1, 0)), "a malformed packet");
    expect_end(opening_of(6), "a malformed packet");
    for (uint64_t tunnel = 100; tunnel < 100 + 1024; ++tunnel) line.tell(opening_of(tunnel));
    expect_end(opening_of(7), "limit of relayed sessions");
    EXPECT_EQ(commit(work({{2}, 1, {{{3}}}})), Outcome::committed);
}

}  // namespace
}  // namespace cinnabar::cluster

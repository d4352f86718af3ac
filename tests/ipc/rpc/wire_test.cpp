// The hand-written codec against the code that protoc generates from peer.proto.
#include "ipc/core/wire.hpp"

#include <gtest/gtest.h>

#include "commit/describe.hpp"
#include "ipc/core/call_part.hpp"

namespace cinnabar::ipc {
namespace {

constexpr NodeLife kOne{{1}, 11}, kTwo{{2}, 22}, kThree{{3}, 33};
constexpr Tid kTid{kOne, 1'234'567};
constexpr Cause kCause{Reason::refused, {3}, {7}};

void set(v1::Life* out, const NodeLife& life) {
    *out = encode(life);
}
void set(v1::Tid* out) {
    set(out->mutable_birth(), kTid.birth);
    out->set_sequence(kTid.sequence);
}
void set(v1::Cause* out) {
    out->set_reason(static_cast<uint32_t>(kCause.reason));
    out->set_node(3);
    out->set_service(7);
}
// It is long enough for a length of three bytes. `flags` tell its three apart.
commit::Report set(v1::Report* out, unsigned flags) {
    commit::Report report{kTwo,
                          5,
                          Vote::abort,
                          (flags & 1) != 0,
                          (flags & 2) != 0,
                          (flags & 4) != 0,
                          kCause,
                          {{kOne, {}}},
                          {{kThree, {}}},
                          (flags & 2) != 0,
                          (flags & 4) != 0};
    set(out->mutable_node(), kTwo);
    out->set_serial(5);
    out->set_vote(static_cast<uint32_t>(Vote::abort));
    out->set_released(report.released);
    out->set_anew(report.anew);
    out->set_told(report.told);
    out->set_only_locks(report.only_locks);
    out->set_has_lock_free_readers(report.has_lock_free_readers);
    set(out->mutable_cause());
    const auto set_edge = [](v1::Edge* edge, commit::Edge& plain, uint32_t end) {
        set(edge->mutable_node(), plain.node);
        for (uint32_t first = 1; first < end; first += 3) {
            plain.calls.add({first, first + 1});
            edge->add_runs(first);
            edge->add_runs(first + 1);
        }
    };
    set_edge(out->add_heard(), *report.heard.begin(), 2);
    set_edge(out->add_made(), *report.made.begin(), flags == 1 ? 15'000 : 150);
    return report;
}

void expect_same(const commit::Message& message, v1::Message& generated) {
    generated.set_proof(99);
    ProtoWriter written, again;
    encode(message, 99, written);
    EXPECT_TRUE(written.view() == generated.SerializeAsString()) << commit::describe(message);
    uint64_t proof = 0;
    encode(decode_message(written.view(), proof).value(), 99, again);
    EXPECT_TRUE(again.view() == written.view() && proof == 99) << commit::describe(message);
    EXPECT_FALSE(decode_message(written.view().substr(0, written.size() - 10), proof));
}

TEST(Wire, MessagesHaveTheBytesOfTheGeneratedCode) {
    v1::Message out;
    set(out.mutable_prepare()->mutable_tid());
    set(out.mutable_prepare()->mutable_coordinator(), kTwo);
    expect_same(commit::Prepare{kTid, kTwo}, out);

    set(out.mutable_voted()->mutable_tid());
    expect_same(commit::Voted{kTid,
                              {set(out.mutable_voted()->add_reports(), 1),
                               set(out.mutable_voted()->add_reports(), 2)}},
                out);

    set(out.mutable_commit()->mutable_tid());
    set(out.mutable_commit()->mutable_coordinator(), kTwo);
    out.mutable_commit()->set_early_return(true);
    expect_same(commit::Commit{kTid, kTwo, {set(out.mutable_commit()->add_reports(), 4)}, true},
                out);

    v1::Ended& ended = *out.mutable_ended();
    set(ended.mutable_tid());
    ended.set_outcome(static_cast<uint32_t>(Outcome::aborted));
    set(ended.mutable_cause());
    set(ended.mutable_voter(), kTwo);
    expect_same(commit::Ended{kTid, Outcome::aborted, kCause, kTwo}, out);

    // Release 0.6.0 would close the session at a reason that it does not know.
    ended.mutable_cause()->set_reason(static_cast<uint32_t>(Reason::refused));
    ended.mutable_cause()->set_is_failed_call(true);
    ended.set_wants_applied(true);
    const Cause failed_call{Reason::call_failed, kCause.node, kCause.service};
    expect_same(commit::Ended{kTid, Outcome::aborted, failed_call, kTwo, true}, out);

    set(out.mutable_applied()->mutable_tid());
    expect_same(commit::Applied{kTid}, out);

    set(out.mutable_acknowledged()->mutable_tid());
    out.mutable_acknowledged()->set_is_mismatch(true);
    expect_same(commit::Acknowledged{kTid, true}, out);

    for (const bool is_prepared : {false, true}) {
        v1::Inquiry& inquiry = *out.mutable_inquiry();
        set(inquiry.mutable_tid());
        set(inquiry.mutable_coordinator(), kTwo);
        inquiry.set_is_prepared(is_prepared);
        set(inquiry.mutable_voter(), kThree);
        inquiry.set_is_owner(!is_prepared);
        expect_same(commit::Inquiry{kTid, kTwo, is_prepared, kThree, !is_prepared}, out);
    }

    set(out.mutable_unanswered()->mutable_tid());
    out.mutable_unanswered()->set_answer(static_cast<uint32_t>(commit::Answer::dropped));
    expect_same(commit::Unanswered{kTid, commit::Answer::dropped}, out);

    v1::HandedOver& handed = *out.mutable_handed_over();
    set(handed.mutable_tid());
    set(handed.mutable_coordinator(), kTwo);
    set(handed.mutable_owner(), kThree);
    set(handed.add_former_owners(), kOne);
    handed.set_time_left_ms(500);
    handed.set_key(77);
    expect_same(commit::HandedOver{kTid,
                                   kTwo,
                                   kThree,
                                   {kOne},
                                   {set(handed.add_reports(), 0)},
                                   std::chrono::milliseconds(500),
                                   77},
                out);
}

TEST(Wire, TagsHaveTheBytesOfTheGeneratedCode) {
    v1::Call call;
    set(call.mutable_tid());
    set(call.mutable_caller(), kOne);
    set(call.mutable_callee(), kTwo);
    call.set_number(4);
    set(call.mutable_coordinator(), kThree);
    call.set_time_left_ms(500);
    call.set_session(6);
    call.set_key(7);
    call.set_began_us(8);
    call.add_ancestors(9);
    call.set_names_all_ancestors(true);
    call.set_timeout_ms(400);
    call.set_position(70'000);
    TaggedCall tagged{
        {{kTid, kOne, kTwo, 4, kThree}, std::chrono::milliseconds(500), 7, 8}, 6, {{9}}, {70'000}};
    tagged.call.timeout = std::chrono::milliseconds(400);
    ProtoWriter written, again;
    encode(tagged, written);
    EXPECT_EQ(written.view(), call.SerializeAsString());
    encode(decode_call(written.view()).value(), again);
    EXPECT_EQ(again.view(), written.view());

    for (const unsigned flags : {1U, 2U, 4U}) {
        v1::Reply reply;
        reply.set_settled(flags == 1);
        set(reply.mutable_doom());
        reply.set_needs_relay(flags == 2);
        reply.set_keeps_turns(flags == 4);
        reply.set_wrote_nothing(flags == 2);
        reply.set_position(80'000);
        const commit::ReplyTag tag{flags == 1, kCause, {set(reply.add_reports(), 0)}, flags == 2};
        v1::Address& address = *reply.add_addresses();
        address.set_node(3);
        address.set_address("tcp://a:1");
        address.add_via(2);
        written.clear();
        again.clear();
        encode(tag, {{{3}, {"tcp://a:1", {{2}}}}}, flags == 4, flags == 2, {80'000}, written);
        v1::Reply parsed;  // It packs the list that the codec leaves unpacked.
        ASSERT_TRUE(parsed.ParseFromString(std::string(written.view())));
        EXPECT_EQ(parsed.SerializeAsString(), reply.SerializeAsString());
        const TaggedReply read = decode_reply(reply.SerializeAsString()).value();
        encode(read.tag, read.addresses, read.keeps_turns, read.wrote_nothing, read.position,
               again);
        EXPECT_EQ(again.view(), written.view());
    }
}

TEST(Wire, TheGeneratedCodeReadsALockProbeAndMalformedOnesAreRefused) {
    const std::chrono::system_clock::time_point began(std::chrono::microseconds(77));
    const Tid tid{{{4}, 5}, 6};
    const LockProbe probe{
        LockProbe::Kind::idle,        9, {{{2}, {began, tid}, 8}, {{3}, {{}, tid}}}, 1, true,
        std::chrono::milliseconds(70)};
    ProtoWriter packet;
    encode(probe, packet);
    const v1::LockProbe stated = parse_packet(packet.view()).value().lock_probe();
    EXPECT_TRUE(stated.kind() == 6 && stated.search() == 9 && stated.position() == 1);
    EXPECT_TRUE(stated.asks_for_idle() && stated.idle_for_ms() == 70);
    const v1::LockProbe::Step& first = stated.path(0);
    EXPECT_TRUE(first.node() == 2 && first.began_us() == 77 && first.request() == 8);
    EXPECT_TRUE(decode_lock_probe(stated.SerializeAsString()) == probe);

    std::vector<v1::LockProbe> wrong(4, stated);
    wrong[0].set_kind(7);
    wrong[1].set_position(2);
    wrong[2].add_path();
    for (size_t steps = 2; steps <= LockProbe::kStepsMax; ++steps) *wrong[3].add_path() = first;
    for (const v1::LockProbe& one : wrong) EXPECT_FALSE(decode_lock_probe(one.SerializeAsString()));
}

TEST(Wire, TheGeneratedCodeReadsAPartOfACall) {
    const std::string data(200, 'd');
    ProtoWriter head;
    encode_head({CallPart::Kind::response, 3, data, 0, "", "name", -5}, head);
    const v1::CallPart part = parse_packet(std::string(head.view()) + data).value().response();
    EXPECT_TRUE(part.id() == 3 && part.data() == data && part.name() == "name" &&
                part.error() == -5);
    EXPECT_TRUE(part.has_size() && part.has_tag());
    bool is_right = true;
    const std::string bytes = part.SerializeAsString();
    const CallPart read = decode_part(CallPart::Kind::response, {bytes, is_right});
    EXPECT_TRUE(is_right && read.id == 3 && read.data == data && read.size == 0U &&
                read.tag == "" && read.name == "name" && read.error == -5);
}

}  // namespace
}  // namespace cinnabar::ipc

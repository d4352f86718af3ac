// The rules for a stream's chain and end, on summaries alone.
#include "log/read/resolve_stream.hpp"

#include <gtest/gtest.h>

namespace cinnabar::log {
namespace {

using format::Verdict;
constexpr uint64_t kSpan = uint64_t{1} << 20;

// A chain of full segments whose links record nothing as durable.
StreamFacts stream_of(uint32_t segments) {
    StreamFacts facts{{}, {}, kSpan, 100};
    for (uint32_t i = 0; i < segments; ++i) {
        SegmentHead& head = facts.chain[i];
        head = {.segment = i, .header = {format::HeaderState::valid, i + 1}, .linked = true};
        head.link = link_payload(1, {i - 1, i}, i * kSpan);
        facts.summaries[i] = {};
    }
    return facts;
}

Hole invalid(uint64_t begin, uint64_t end, format::LsnRange run = {}) {
    return {{begin, end}, Verdict::corrupt_sum, Verdict::torn, {4096, end - begin}, {run}};
}

TEST(ResolveStream, RecoveryAsksForABoundedTail) {
    StreamFacts facts = stream_of(50);
    facts.summaries.clear();
    const auto last = resolve_stream(facts, Policy::recover).wanted;
    ASSERT_EQ(last.size(), 1U);
    EXPECT_EQ(last[0].begin, 49 * kSpan);
    facts.summaries[49].durable_lsn = 48 * kSpan + 640;
    const auto next = resolve_stream(facts, Policy::recover).wanted;
    ASSERT_EQ(next.size(), 1U);
    EXPECT_EQ(next[0].begin, 48 * kSpan + 640);
    EXPECT_EQ(resolve_stream(facts, Policy::salvage).wanted.size(), 49U);
    EXPECT_TRUE(resolve_stream(facts, Policy::follow).wanted.empty());
}

TEST(ResolveStream, ATornRunIsDiscardedWholeUnderEveryPolicy) {
    StreamFacts facts = stream_of(2);
    facts.summaries[0].run = {{640, kSpan + 6400}};
    facts.summaries[1].holes = {invalid(kSpan + 128, 2 * kSpan)};
    for (const Policy policy : {Policy::recover, Policy::salvage}) {
        const ResolvedStream stream = resolve_stream(facts, policy);
        EXPECT_EQ(stream.end, 640U);
        EXPECT_EQ(stream.segments.size(), 1U);
        EXPECT_TRUE(stream.holes.empty());
    }
}

TEST(ResolveStream, ARunThatWasDurableHasLostFrames) {
    StreamFacts facts = stream_of(1);
    facts.summaries[0] = {.holes = {invalid(1280, kSpan, {640, 6400})}, .durable_lsn = 704};
    for (const Policy policy : {Policy::recover, Policy::salvage}) {
        const ResolvedStream stream = resolve_stream(facts, policy);
        ASSERT_EQ(stream.holes.size(), 1U);
        EXPECT_EQ(stream.holes[0].as_damage("s").verdict, "corrupt_sum");
        EXPECT_EQ(stream.end, policy == Policy::recover ? 1280U : 6400U);
    }
}

TEST(ResolveStream, OnlyASalvageGoesOnAfterAMissingSegment) {
    StreamFacts facts = stream_of(3);
    facts.stored.durable_lsn = 3 * kSpan;
    facts.chain.erase(1);
    facts.summaries.erase(1);
    for (const Policy policy : {Policy::recover, Policy::salvage, Policy::follow}) {
        const ResolvedStream stream = resolve_stream(facts, policy);
        ASSERT_EQ(stream.holes.size(), 1U);
        EXPECT_EQ(stream.holes[0].as_damage("s").verdict, "missing_segment");
        EXPECT_EQ(stream.segments.back() == facts.chain[2].id(), policy == Policy::salvage);
    }
}

}  // namespace
}  // namespace cinnabar::log

// Tests the totals that a node reports.
#include "node/operator/node_stats.hpp"

#include "parts.hpp"

namespace cinnabar::node::parts_test {
namespace {

TEST(NodeStats, ReportsEachTotalUnderItsOwnName) {
    NodeStats stats;
    stats.count_outcome(Outcome::committed);
    for (int i = 0; i < 2; ++i) stats.count_outcome(Outcome::aborted);
    for (int i = 0; i < 3; ++i) stats.count_force();
    stats.count_sent(commit::Acknowledged{});

    NodeCounters counters;
    stats.report(counters);
    EXPECT_EQ(counters.committed, 1u);
    EXPECT_EQ(counters.aborted, 2u);
    EXPECT_EQ(counters.forces, 3u);
    EXPECT_EQ(counters.messages_sent.at("acknowledged"), 1u);
    EXPECT_EQ(counters.messages_sent.at("prepare"), 0u);
    EXPECT_EQ(counters.messages_sent.size(), std::variant_size_v<commit::Message>);
}

}  // namespace
}  // namespace cinnabar::node::parts_test

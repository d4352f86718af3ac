// WriteOffs: which returning nodes may not be given a presumed abort, and how long the list gets.
#include "commit/write_offs.hpp"

#include <algorithm>

#include "commit/describe.hpp"
#include "machine_fixture.hpp"

namespace cinnabar::commit {
namespace {

constexpr NodeLife kHereRestarted{kHere.node, 2};

NodeLife client_number(uint64_t number) {
    return {{NodeId::kWithoutLog | number}, 7};
}

TEST(WriteOffs, ANodeIsCoveredOnlyForEarlierCommits) {
    Ears ears;
    WriteOffs write_offs;
    ASSERT_TRUE(write_offs.add({{client_number(1)}, {client_number(1)}}, kHere, ears));
    EXPECT_EQ(ears.records.size(), 1u);
    EXPECT_TRUE(write_offs.covers(client_number(1), kHere));
    EXPECT_FALSE(write_offs.covers(client_number(1), kHereRestarted));
    EXPECT_FALSE(write_offs.covers(client_number(2), kHere));
    ears.log_full = true;
    EXPECT_FALSE(write_offs.add({{client_number(2)}}, kHere, ears));
    EXPECT_FALSE(write_offs.covers(client_number(2), kHere));
}

TEST(WriteOffs, OneRecordReplacesManyClientsInAnyOrderOfRecovery) {
    Ears ears;
    WriteOffs before;
    for (uint64_t number = 1; number <= 2 * WriteOffs::kWithoutLogMax; ++number)
        ASSERT_TRUE(before.add({{client_number(number)}}, kHere, ears));
    ASSERT_EQ(ears.records.size(), WriteOffs::kWithoutLogMax + 1);
    for (int order = 0; order < 2; ++order) {
        WriteOffs after;
        for (const Record& record : ears.records) after.remember(std::get<WrittenOff>(record));
        const auto is_needed = [&](const Record& record) {
            return after.needs(std::get<WrittenOff>(record));
        };
        EXPECT_EQ(std::ranges::count_if(ears.records, is_needed), 1);
        EXPECT_TRUE(after.covers(client_number(1), kHere));
        EXPECT_TRUE(after.covers(client_number(9999), kHere));
        EXPECT_FALSE(after.covers(client_number(1), kHereRestarted));
        EXPECT_FALSE(after.covers(kThere, kHere));
        std::ranges::reverse(ears.records);
    }
}

TEST(WriteOffs, OnlyAnOwnerThatWasNotWrittenOffIsGivenAPresumedAbort) {
    Machine machine{Options{.self = kHereRestarted}};
    Ears ears;
    machine.step(Recovered{WrittenOff{{client_number(1), kOfNoTransaction | 1}}, Lsn{64}}, ears);
    const auto answer_to = [&](const NodeLife& client, bool is_owner) {
        machine.step(Received{client, Inquiry{{client, 1}, kHere, false, client, is_owner}}, ears);
        return describe(ears.sent.back().second);
    };
    EXPECT_EQ(answer_to(client_number(1), true), "forgotten");
    EXPECT_EQ(answer_to(client_number(2), true), "aborted (unknown at 1)");
    EXPECT_EQ(answer_to(client_number(3), false), "forgotten");
}

}  // namespace
}  // namespace cinnabar::commit

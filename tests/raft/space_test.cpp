// Freeing space, relocation, a full pool and growth.
#include "raft/fixture.hpp"

namespace cinnabar::raft_test {
namespace {

class RaftSpace : public RaftFixture {
  protected:
    Error fill(uint64_t group, size_t entry_bytes) {
        const std::string data(entry_bytes, 'f');
        for (;;)
            if (auto done = append(group, data); !done) return done.error();
    }
};

TEST_F(RaftSpace, AnIdleGroupHoldsNoSegmentBack) {
    options_.member = "first";
    must(write({Change::put(1, "vote", "second"), Change::reset(1, 40, 2)}));
    for (int i = 0; i < 20; ++i) must(append(1, "idle"));
    churn(3);
    EXPECT_GT(raft().log().services().at(0).low_water.value, 2 * raft().log().pool_bytes());
    expect_model_also_after_reopening();
    EXPECT_EQ(raft().member(), "first");
}

TEST_F(RaftSpace, ACompactionReleasesItsSegmentsAtOnce) {
    options_.member = "first";
    options_.create.pool_bytes = 16 * kMegabyte;
    const auto used = [&] { return raft().log().segments_total() - raft().log().segments_free(); };
    must(write({Change::put(1, "vote", "second")}));
    for (uint64_t i = 0; i < 400; ++i) {
        must(append(1, std::string(4000, 'b')));
        if (i % 20 == 0) must(append(2 + i, "idle"));
    }
    ASSERT_GT(used(), 24U);
    EXPECT_LT(raft().counters().payload_bytes, 405U * 4000);  // Nothing was relocated.
    must(write({Change::compact_to(1, 390)}));
    EXPECT_LE(used(), 3U);
    expect_model_also_after_reopening();
    EXPECT_EQ(raft().member(), "first");
}

// The copies of the early entries follow the entries that have replaced their successors.
TEST_F(RaftSpace, ARelocatedEntryDoesNotReplaceALaterSuffix) {
    for (int i = 0; i < 10; ++i) must(append(1, "old"));
    churn(0.4);
    must(write({Change::append(1, 6, 2, "new"), Change::append(1, 7, 2, "new")}));
    for (int step = 0; step < 12; ++step) {
        churn(0.1);
        ASSERT_NO_FATAL_FAILURE(expect_model_also_after_reopening());
    }
}

TEST_F(RaftSpace, ARemovedGroupStaysRemovedAndOneThatWasMadeAgainStays) {
    must(write({Change::put(1, "vote", "a"), Change::put(2, "vote", "b")}));
    churn(0.9);
    must(write({Change::remove_group(1), Change::remove_group(2), Change::append(2, 1, 1, "x")}));
    for (int step = 0; step < 8; ++step) {
        churn(0.25);
        ASSERT_NO_FATAL_FAILURE(expect_model_also_after_reopening());
        ASSERT_EQ(must(raft().get(2, "vote")), std::nullopt);
    }
}

TEST_F(RaftSpace, AReleaseMayCutABatchOfSeveralSegments) {
    const std::string data(1000, 'b');
    std::vector<Change> batch;
    for (uint64_t index = 1; index <= 600; ++index)
        batch.push_back(Change::append(1, index, 1, data));
    must(write(batch));
    must(write({Change::compact_to(1, 150)}));
    churn(0.3);
    for (int step = 0; step < 30; ++step) {
        churn(0.02);
        ASSERT_NO_FATAL_FAILURE(expect_model_also_after_reopening());
    }
    EXPECT_GT(raft().log().services().at(0).low_water.value, 600 * data.size());
}

TEST_F(RaftSpace, AFullPoolTakesEntriesWhoseBatchDiscardsAsMuch) {
    const std::string data(1000, 'n');
    ASSERT_EQ(fill(1, data.size()).code, Errc::full);
    const uint64_t count = model_[1].last_index();
    must(write({Change::append(1, count, 2, data)}));
    for (uint64_t index = 1; index <= 3 * count; ++index)
        must(write({Change::compact_to(1, index), Change::append(1, count + index, 2, data)}));
    EXPECT_EQ(code_of(append(1, data, 2)), Errc::full);
    must(write({Change::reset(1, 5 * count, 3), Change::append(1, 5 * count + 1, 3, data)}));
    expect_model_also_after_reopening();
}

class RaftFullPool : public RaftSpace, public testing::WithParamInterface<size_t> {};

// The sizes are tiny, just above a quarter of a segment's space, just below that, and several
// segments.
TEST_P(RaftFullPool, NamesItsHoldersAndStillTakesVotesAndCompactions) {
    must(append(3, "small"));
    const Error refusal = fill(7, GetParam());
    EXPECT_EQ(refusal.code, Errc::full);
    EXPECT_TRUE(contains(refusal.message, "; group 7 holds ")) << refusal.message;
    EXPECT_LT(refusal.message.find("group 7"), refusal.message.find("group 3"));
    const uint64_t capacity = raft().log().segments_total() * raft().log().segment_bytes();
    EXPECT_GT(must(raft().group(7)).live_bytes, capacity / 3);

    const std::string vote(2000, 'v');
    for (uint64_t bytes = 0; bytes < 2 * capacity; bytes += vote.size())
        must(write({Change::put(7, "vote", vote), Change::put(8, "term", "new group")}));
    expect_model_also_after_reopening();
    must(write({Change::compact_to(7, must(raft().group(7)).last_index / 2)}));
    must(append(7, std::string(GetParam(), 'a')));
    expect_model_also_after_reopening();
}

INSTANTIATE_TEST_SUITE_P(EntryBytes, RaftFullPool, testing::Values(40, 13'100, 16'300, 200'000));

TEST_F(RaftSpace, EndlessNewKeysMeetALimitAndLeaveRoomForVotes) {
    must(write({Change::put(1, "vote", "a")}));
    const std::string value(5000, 'k');
    Result<void> done;
    for (int key = 0; done; ++key) done = write({Change::put(2, std::to_string(key), value)});
    EXPECT_EQ(code_of(done), Errc::full);
    must(write({Change::put(1, "vote", "b")}));
    must(write({Change::remove_group(2)}));
    must(append(1, value));
    expect_model_also_after_reopening();
}

TEST_F(RaftSpace, ThePoolGrowsForLiveEntriesOnly) {
    options_.create.max_pool_bytes = 24 * kMegabyte;
    churn(4);
    EXPECT_EQ(raft().log().pool_bytes(), 8 * kMegabyte);
    EXPECT_EQ(fill(1, 10'000).code, Errc::full);
    EXPECT_EQ(raft().log().pool_bytes(), 24 * kMegabyte);
    expect_model_also_after_reopening();
}

TEST_F(RaftSpace, TheDefaultPoolTakesTheLargestEntry) {
    options_ = {.open = options_.open};
    if (std::filesystem::space(folder_).available < 1024 * kMegabyte)
        GTEST_SKIP() << "the folder has less than 1 GiB free";
    must(append(1, std::string(kRaftEntryBytesMax, 'l')));
    expect_model_also_after_reopening();
}

}  // namespace
}  // namespace cinnabar::raft_test

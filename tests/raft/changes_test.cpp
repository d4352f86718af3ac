// What each change does, what reads return, and what is refused.
#include <sys/wait.h>

#include <atomic>
#include <deque>
#include <thread>

#include "full_suite.hpp"
#include "raft/fixture.hpp"

namespace cinnabar::raft_test {
namespace {

class RaftChanges : public RaftFixture {
  protected:
    // Group 1 then has the entries 4 to 10, whose term is their index.
    void fill() {
        for (uint64_t index = 1; index <= 10; ++index) must(append(1, "0123456789", index));
        must(write({Change::compact_to(1, 3)}));
    }
};

TEST_F(RaftChanges, AnAppendReplacesTheSuffix) {
    fill();
    must(write({Change::append(1, 7, 20, "new", 3), Change::append(1, 8, 20, "")}));
    EXPECT_EQ(must(raft().group(1)).last_index, 8U);
    EXPECT_TRUE(must(raft().entries(1, 7, 8)).at(0) == (RaftEntry{7, 20, 3, "new"}));
    expect_model_also_after_reopening();
}

TEST_F(RaftChanges, ErrorsTellCompactedFromNotYetThere) {
    fill();
    EXPECT_EQ(must(raft().term(1, 3)), 3U);
    EXPECT_EQ(code_of(raft().term(1, 2)), Errc::below_low_water);
    EXPECT_EQ(code_of(raft().term(1, 11)), Errc::never_appended);
    EXPECT_EQ(code_of(raft().term(1, UINT64_MAX)), Errc::never_appended);
    EXPECT_EQ(code_of(raft().entries(1, 3, 5)), Errc::below_low_water);
    EXPECT_EQ(code_of(raft().entries(1, 0, 0)), Errc::below_low_water);
    EXPECT_EQ(code_of(raft().entries(1, 9, 12)), Errc::never_appended);
    EXPECT_EQ(code_of(raft().entries(2, 1, 2)), Errc::never_appended);
    EXPECT_EQ(code_of(raft().entries(1, 6, 5)), Errc::invalid_argument);
    EXPECT_TRUE(must(raft().entries(1, 11, 11)).empty());
    EXPECT_TRUE(must(raft().group(2)) == RaftGroup{.group = 2});
    EXPECT_EQ(must(raft().get(1, "vote")), std::nullopt);
}

TEST_F(RaftChanges, ASizeLimitLeavesAtLeastOneEntry) {
    fill();
    EXPECT_EQ(must(raft().entries(1, 4, 11, 0)).size(), 1U);
    EXPECT_EQ(must(raft().entries(1, 4, 11, 29)).size(), 2U);
    EXPECT_EQ(must(raft().entries(1, 4, 11, 30)).size(), 3U);
}

TEST_F(RaftChanges, AWrongChangeRefusesItsWholeBatch) {
    fill();
    const std::string huge(kRaftEntryBytesMax + 1, 'x');
    const auto bytes = [&](uint64_t count) { return std::string_view(huge).substr(0, count); };
    const std::vector<std::pair<Change, Errc>> cases = {
        {Change::append(1, 13, 1, "gap"), Errc::invalid_argument},
        {Change::append(2, 2, 1, "gap"), Errc::invalid_argument},
        {Change::append(1, 3, 1, "compacted"), Errc::below_low_water},
        {Change::append(2, 0, 1, "zero"), Errc::below_low_water},
        {Change::append(1, 12, 1, huge), Errc::record_too_large},
        {Change::truncate_from(1, 3), Errc::below_low_water},
        {Change::compact_to(1, 12), Errc::never_appended},
        {Change::reset(1, UINT64_MAX, 1), Errc::invalid_argument},
        {Change::put(1, bytes(kRaftKeyBytesMax + 1), ""), Errc::record_too_large},
        {Change::put(1, "key", bytes(kRaftValueBytesMax + 1)), Errc::record_too_large},
        {{.kind = static_cast<Change::Kind>(9)}, Errc::invalid_argument}};
    const uint64_t records = raft().counters().records;
    for (const auto& [change, code] : cases) {
        const auto done =
            write({Change::put(5, "vote", "a"), Change::append(1, 11, 11, "fine"), change});
        EXPECT_EQ(code_of(done), code) << message_of(done);
        EXPECT_TRUE(contains(message_of(done), "group " + std::to_string(change.group)));
    }
    EXPECT_EQ(raft().counters().records, records);
    expect_model_also_after_reopening();
}

TEST_F(RaftChanges, TheLimitsThemselvesAreAccepted) {
    const std::string key(kRaftKeyBytesMax, '\0'), value(kRaftValueBytesMax, '\xff');
    must(write({Change::reset(UINT64_MAX, kRaftIndexMax - 1, UINT64_MAX),
                Change::append(UINT64_MAX, kRaftIndexMax, UINT64_MAX, "last", 255),
                Change::put(0, key, value), Change::put(0, "", "")}));
    EXPECT_EQ(code_of(append(UINT64_MAX, "beyond")), Errc::invalid_argument);
    expect_model_also_after_reopening();
}

TEST_F(RaftChanges, ABatchOverAThousandGroupsIsOneSync) {
    options_ = {};
    must(append(0, "The first atomic batch of a pool sets a feature bit."));
    const std::string data(256, 'x');
    std::vector<Change> batch;
    for (uint64_t group = 1; group <= 1000; ++group)
        batch.push_back(Change::append(group, 1, 1, data));
    const uint64_t before = raft().counters().fences;
    must(write(batch));
    EXPECT_EQ(raft().counters().fences - before, 1U);
    expect_model_also_after_reopening();
}

TEST_F(RaftChanges, EachCompletionIsReportedOnceAtTheLatestByTheClose) {
    options_.open.emulate = Emulate::no;
    constexpr uint64_t kBatches = 2000;
    std::vector<std::atomic<int>> successes(kBatches);
    for (uint64_t i = 0; i < kBatches; ++i) {
        const Change change = Change::append(1, i + 1, 1, "data");
        must(raft().write_async(
            {&change, 1}, [&, i](const Result<void>& done) { successes[i] += done ? 1 : 9; }));
        apply_change(model_, change);
    }
    EXPECT_EQ(code_of(raft().write_async({}, {})), Errc::invalid_argument);
    const Change gap = Change::append(1, 2 * kBatches, 1, "");
    EXPECT_FALSE(raft().write_async({&gap, 1}, [](const Result<void>&) { FAIL(); }));
    close();
    for (const auto& count : successes) ASSERT_EQ(count, 1);
    expect_equal(raft(), model_);
}

TEST_F(RaftChanges, CallsFailAfterTheCloseAndInAForkedChild) {
    fill();
    const pid_t child = ::fork();
    if (child == 0)
        ::_exit(code_of(raft().group(1)) == Errc::forked &&
                        code_of(raft().write({})) == Errc::forked
                    ? 0
                    : 1);
    int status = -1;
    ASSERT_EQ(::waitpid(child, &status, 0), child);
    EXPECT_EQ(status, 0);
    must(raft().close());
    EXPECT_EQ(code_of(raft().group(1)), Errc::failed);
    EXPECT_EQ(code_of(raft().entries(1, 4, 5)), Errc::failed);
    EXPECT_EQ(code_of(raft().write({})), Errc::failed);
}

// The later changes of a batch depend on the earlier ones, and the pool wraps many times.
TEST_F(RaftChanges, RandomBatchesMatchTheModel) {
    options_.create = {.pool_bytes = 8 * kMegabyte, .segment_bytes = 16 << 10};
    std::mt19937_64 random = seeded_random(1);
    const auto below = [&](uint64_t limit) { return random() % limit; };
    for (int round = 0; round < (is_full_suite() ? 60'000 : 6000); ++round) {
        Model after;
        std::deque<std::string> texts;
        std::vector<Change> batch;
        for (uint64_t count = 1 + below(12); count > 0; --count) {
            const uint64_t id = below(500) == 0 ? 3 + below(10) : below(3);
            if (std::ranges::count(batch, id, &Change::group) == 0 && model_.contains(id))
                after[id] = model_.at(id);
            const uint64_t first = after.contains(id) ? after.at(id).compacted_index + 1 : 1;
            const uint64_t next = after.contains(id) ? after.at(id).last_index() + 1 : 1;
            const uint64_t within = first + below(next - first + 1), dice = below(100);
            const std::string& data = texts.emplace_back(below(below(10) == 0 ? 20'000 : 600),
                                                         static_cast<char>(random()));
            batch.push_back(dice < 70   ? Change::append(id, next, below(99), data, dice & 255)
                            : dice < 75 ? Change::append(id, within, below(99), data)
                            : dice < 79 ? Change::truncate_from(id, within + below(2))
                            : dice < 88 ? Change::compact_to(id, within - 1)
                            : dice < 90 ? Change::reset(id, below(1000), below(99))
                            : dice < 91 ? Change::remove_group(id)
                                        : Change::put(id, dice % 2 == 0 ? "term" : "vote", data));
            apply_change(after, batch.back());
        }
        must(write(batch));
        if (round % 200 != 0) continue;
        ASSERT_NO_FATAL_FAILURE(expect_model_also_after_reopening());
    }
    EXPECT_GT(raft().log().services().at(0).low_water.value, 3 * raft().log().pool_bytes());
}

TEST_F(RaftChanges, ReadersGetWholeEntriesWhileWritersRelocateThem) {
    const auto data_of = [](uint64_t index) { return std::string(3000, static_cast<char>(index)); };
    for (uint64_t index = 1; index <= 300; ++index) must(append(0, data_of(index)));
    RaftLog& log = raft();
    std::atomic<int> writing = 2;
    std::vector<std::jthread> threads;
    for (const uint64_t group : {1U, 2U}) {
        threads.emplace_back([&, group] {
            for (uint64_t index = 1; index <= 4000; ++index) {
                const std::string data = data_of(index);
                const std::array batch = {Change::append(group, index, 1, data),
                                          Change::compact_to(group, index - 1)};
                EXPECT_EQ(message_of(log.write(batch)), "no error");
            }
            --writing;
        });
        threads.emplace_back([&, group] {
            while (writing > 0) {
                for (const RaftEntry& entry : must(log.entries(0, 1, 301)))
                    ASSERT_TRUE(entry.data == data_of(entry.index));
                const RaftGroup busy = must(log.group(group));
                ASSERT_LE(busy.last_index, busy.first_index);  // No batch is seen in part.
            }
        });
    }
    threads.clear();
    EXPECT_GT(log.log().services().at(0).low_water.value, log.log().pool_bytes());
}

}  // namespace
}  // namespace cinnabar::raft_test

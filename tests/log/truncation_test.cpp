// What a replicated log needs: reading by LSN, backwards and in bulk, and discarding a suffix.
#include <thread>

#include "cinnabar/copy.hpp"
#include "log/fixture.hpp"
#include "log/msync.hpp"

namespace cinnabar::log_test {
namespace {

class Replicated : public LogTest {
  protected:
    void SetUp() override {
        LogTest::SetUp();
        create();
        log_.emplace(open());
        stream_.emplace(must(log_->add_stream("s", Writers::many)));
        service_ = must(log_->add_service("s", "keeper"));
        // Every tenth record is large.
        for (uint64_t i = 0; i < 100; ++i)
            lsns_.push_back(must(stream_->append(payload(i), lazy())));
        must(stream_->force(lsns_.back()));
    }
    static std::vector<std::byte> payload(uint64_t i) {
        return pattern(i, i % 10 == 5 ? 9000 : 8 + i * 7);
    }
    std::vector<Lsn> first(size_t count) const {
        return {lsns_.begin(), lsns_.begin() + static_cast<ptrdiff_t>(count)};
    }
    std::vector<Lsn> lsns_at(const std::filesystem::path& path, const OpenOptions& with) {
        Log log = must(Log::open(path, with));
        EXPECT_TRUE(must(log.check()).empty());
        return lsns_in(read_all(must(log.stream("s"))));
    }

    std::optional<Log> log_;
    std::optional<Stream> stream_;
    ServiceId service_;
    std::vector<Lsn> lsns_;
};
INSTANTIATE_TEST_SUITE_P(Log, Replicated, kBoth, medium_name);

TEST_P(Replicated, ReadsByLsnInAnyOrder) {
    Reader reader = must(stream_->read());
    for (uint64_t k = 0; k < 100; ++k)
        EXPECT_EQ(copy_of(must(reader.at(lsns_[k * 37 % 100])).payload), payload(k * 37 % 100));
    must(reader.at(lsns_[5]));
    EXPECT_EQ(must(reader.next())->lsn, lsns_[6]);
    EXPECT_EQ(code_of(reader.at(Lsn{lsns_[5].value + kLine})), Errc::invalid_argument);
    EXPECT_EQ(code_of(reader.at(Lsn{lsns_[90].value + 1})), Errc::invalid_argument);
    EXPECT_EQ(code_of(reader.at(stream_->appended())), Errc::never_appended);
    must(log_->release(service_, lsns_[50]));
    EXPECT_EQ(code_of(reader.at(lsns_[49])), Errc::below_low_water);
}

TEST_P(Replicated, ReadsBackwardsToTheLowWaterMark) {
    must(log_->release(service_, lsns_[13]));
    Reader reader = must(stream_->read(stream_->durable()));
    for (uint64_t i = 99; i >= 13; --i) {
        const Record record = must(reader.previous()).value();
        ASSERT_EQ(record.lsn, lsns_[i]);
        ASSERT_EQ(copy_of(record.payload), payload(i));
    }
    EXPECT_FALSE(must(reader.previous()));
    EXPECT_EQ(must(reader.next())->lsn, lsns_[13]);
}

TEST_P(Replicated, ReadsManyInOneCall) {
    Reader reader = must(stream_->read());
    std::vector<Record> records(8);
    uint64_t read = 0, calls = 0;
    for (; const size_t count = must(reader.next_many(records)); ++calls)
        for (size_t i = 0; i < count; ++i) ASSERT_EQ(copy_of(records[i].payload), payload(read++));
    EXPECT_EQ(read, 100u);
    EXPECT_LT(calls, 40u);
    EXPECT_EQ(code_of(reader.next_many({})), Errc::invalid_argument);
}

TEST_P(Replicated, AReadWaitsForADurableRecord) {
    Reader reader = must(stream_->read(stream_->durable()));
    const Lsn lsn = must(stream_->append(pattern(1, 10), lazy()));
    EXPECT_FALSE(must(reader.next(milliseconds(2))));
    std::thread forcer([&] { must(stream_->force(lsn)); });
    EXPECT_EQ(must(reader.next(std::chrono::nanoseconds::max()))->lsn, lsn);
    forcer.join();
}

TEST_P(Replicated, TruncationDiscardsTheSuffixAndReusesNoLsn) {
    for (const size_t kept : {100, 99, 96, 95, 46, 1}) {
        const Lsn end = stream_->appended();
        must(stream_->truncate_after(lsns_[kept - 1]));
        EXPECT_EQ(lsns_in(read_all(*stream_)), first(kept));
        EXPECT_EQ(lsns_at(as_killed(), options()), first(kept));
        EXPECT_EQ(must(must(stream_->read(stream_->durable())).previous())->lsn, lsns_[kept - 1]);
        EXPECT_GE(must(stream_->append(pattern(kept, 100), lazy())), end);
        EXPECT_EQ(features_of(path_), kept == 100 ? 1u : 3u);
    }
    EXPECT_EQ(code_of(must(stream_->read()).at(lsns_[1])), Errc::invalid_argument);
    must(stream_->truncate_after(Lsn{0}));
    EXPECT_TRUE(read_all(*stream_).empty());
}

TEST_P(Replicated, TruncationNeedsNoSpace) {
    while (stream_->append(pattern(1, 800), lazy())) {
    }
    must(stream_->truncate_after(lsns_[10]));
    EXPECT_EQ(lsns_in(read_all(*stream_)), first(11));
}

TEST_P(Replicated, TruncationKeepsAnEarlierRecordThatWasRelocated) {
    must(stream_->carry_forward({&lsns_[30], 1}));
    EXPECT_EQ(code_of(stream_->truncate_after(lsns_[30])), Errc::invalid_argument);
    must(stream_->truncate_after(lsns_[29]));
    EXPECT_EQ(lsns_in(read_all(*stream_)), first(30));
}

TEST_P(Replicated, ARefusedTruncationChangesNothing) {
    must(log_->release(service_, lsns_[20]));
    EXPECT_EQ(code_of(stream_->truncate_after(lsns_[18])), Errc::below_low_water);
    EXPECT_EQ(code_of(stream_->truncate_after(stream_->appended())), Errc::never_appended);
    {
        const Reader reader = must(stream_->read(lsns_[80]));
        EXPECT_EQ(code_of(stream_->truncate_after(lsns_[50])), Errc::pinned);
    }
    Log beside = open(read_only());
    EXPECT_EQ(code_of(must(beside.stream("s")).truncate_after(lsns_[50])), Errc::read_only);
    EXPECT_EQ(read_all(*stream_).size(), 80u);
    EXPECT_EQ(features_of(path_), 1u);
    must(stream_->truncate_after(Lsn{lsns_[20].value - 1}));
    EXPECT_TRUE(read_all(*stream_).empty());
}

// Only a disk has syncs to stop at.
class ReplicatedOnDisk : public Replicated {};
INSTANTIATE_TEST_SUITE_P(Log, ReplicatedOnDisk, ::testing::Values(kPage), medium_name);

TEST_P(ReplicatedOnDisk, AKillWithinATruncationLeavesAllOrNothing) {
    std::vector<std::filesystem::path> killed;
    before_msync = [&] { killed.push_back(as_killed()); };
    must(stream_->truncate_after(lsns_[90]));
    before_msync = nullptr;
    size_t truncated = 0;
    for (const auto& path : killed) {
        const std::vector<Lsn> seen = lsns_at(path, read_only());
        EXPECT_TRUE(seen == lsns_ || seen == first(91));
        truncated += seen == first(91) ? 1 : 0;
        must(copy_pool(path, path.string() + ".copy"));
        EXPECT_EQ(lsns_at(path.string() + ".copy", options()), seen);
        EXPECT_EQ(lsns_at(path, options()), seen);
    }
    EXPECT_GE(truncated, 4u);
}

}  // namespace
}  // namespace cinnabar::log_test

// Acknowledged records that are corrupt or missing are an error, even if no later frame survives.
#include <future>

#include "cinnabar/copy.hpp"
#include "cinnabar/mirror.hpp"
#include "fixture.hpp"

namespace cinnabar::log_test {
namespace {

class LostRecords : public LogTest {
  protected:
    using Path = std::filesystem::path;

    static constexpr uint64_t kSegmentBytes = 4096;
    static constexpr size_t kRecordBytes = 96;

    void SetUp() override {
        LogTest::SetUp();
        create(kSegmentBytes);
    }

    static void zero(const Path& path, uint64_t begin, uint64_t end) {
        const std::string zeros(end - begin, '\0');
        std::fstream(path, std::ios::binary | std::ios::in | std::ios::out)
                .seekp(static_cast<std::streamoff>(begin))
            << zeros;
    }

    static uint64_t frame_of(const Path& path, uint64_t record) {
        return offset_in_file(path, pattern(record, kRecordBytes)) / kLine * kLine;
    }

    void expect_corrupt(const Path& path) {
        EXPECT_EQ(code_of(Log::open(path, options())), Errc::corrupt);
        EXPECT_FALSE(must(Log::open(path, read_only())).report().clean());
    }

    // Each kind of loss gets a copy of the pool, whose newest record is `last`.
    void expect_each_loss_is_found(const Path& pool, uint64_t last) {
        const uint64_t frame = frame_of(pool, last);
        const uint64_t segment = frame / kSegmentBytes * kSegmentBytes;
        const auto check = [&](const char* loss, const auto& cause) {
            SCOPED_TRACE(loss);
            const Path copy = folder_ / "damaged";
            std::filesystem::copy_file(pool, copy);
            cause(copy);
            expect_corrupt(copy);
            std::filesystem::remove(copy);
        };
        check("a bit", [&](const Path& path) { flip_byte(path, frame + 40); });
        check("the tail", [&](const Path& path) { zero(path, frame, segment + kSegmentBytes); });
        check("the segment",
              [&](const Path& path) { zero(path, segment, segment + kSegmentBytes); });
    }
};
INSTANTIATE_TEST_SUITE_P(Log, LostRecords, kBoth, medium_name);

class LostRecordsOnADisk : public LostRecords {};
INSTANTIATE_TEST_SUITE_P(Log, LostRecordsOnADisk, ::testing::Values(kPage), medium_name);

TEST_P(LostRecordsOnADisk, AfterAKill) {
    Log log = open();
    Stream stream = must(log.add_stream("s", Writers::one));
    must(stream.append(pattern(0, kRecordBytes)));
    expect_each_loss_is_found(as_killed(), 0);
    append_patterns(stream, 1, 100, kRecordBytes);
    const Path killed = as_killed();
    expect_each_loss_is_found(killed, 100);
    flip_byte(killed, frame_of(killed, 1) + 40);
    expect_corrupt(killed);
}

TEST_P(LostRecordsOnADisk, AfterAKillInTheCallbackOfARequestedForce) {
    Log log = open();
    Stream stream = must(log.add_stream("s", Writers::many));
    const Lsn lsn = must(stream.append(pattern(0, kRecordBytes), lazy()));
    std::promise<Path> killed;
    must(stream.on_durable(lsn, [&](const Result<Lsn>&) { killed.set_value(as_killed()); }));
    must(stream.request_force(lsn));
    expect_each_loss_is_found(killed.get_future().get(), 0);
}

TEST_P(LostRecordsOnADisk, OfAnAtomicBatch) {
    Log log = open();
    const auto first = pattern(0, kRecordBytes), last = pattern(1, kRecordBytes);
    const Bytes records[] = {first, last};
    must(must(log.add_stream("s", Writers::one)).append_batch(records, {.atomic = true}));
    expect_each_loss_is_found(as_killed(), 1);
}

TEST_P(LostRecordsOnADisk, ALazyRecordIsDroppedWithoutAnError) {
    Log log = open();
    Stream stream = must(log.add_stream("s", Writers::one));
    must(stream.append(pattern(0, kRecordBytes)));
    must(stream.append(pattern(1, kRecordBytes), lazy()));
    const Path killed = as_killed(log);
    flip_byte(killed, frame_of(killed, 1) + 40);
    Log reopened = open_at(killed);
    EXPECT_EQ(read_all(must(reopened.stream("s"))).size(), 1u);
}

TEST_P(LostRecordsOnADisk, AMirrorKnowsTheEndWithoutItsPool) {
    const Path mirror = folder_ / "mirror";
    must(set_mirror(path_, mirror));
    Log log = open();
    must(must(log.add_stream("s", Writers::one)).append(pattern(0, kRecordBytes)));
    const Path saved = folder_ / "saved";
    std::filesystem::copy_file(mirror, saved);
    must(log.close());
    std::filesystem::remove(path_);
    std::filesystem::rename(saved, mirror);
    flip_byte(mirror, frame_of(mirror, 0) + 40);
    EXPECT_FALSE(must(Log::open(mirror, read_only())).report().damage.empty());
}

TEST_P(LostRecords, AfterAClose) {
    Log log = open();
    Stream stream = must(log.add_stream("s", Writers::one));
    append_patterns(stream, 0, 40, kRecordBytes);
    must(log.close());
    expect_each_loss_is_found(path_, 39);
}

TEST_P(LostRecords, AfterACloseWithNoRoomForAFrame) {
    Log log = open();
    Stream stream = must(log.add_stream("s", Writers::one));
    must(stream.append(pattern(100, 32), lazy()));
    append_patterns(stream, 0, 27, kRecordBytes);
    ASSERT_EQ(stream.appended().value, kSegmentBytes - 512);
    must(log.close());
    expect_each_loss_is_found(path_, 26);
}

// The program may have acted on the record, although no force has acknowledged it.
TEST_P(LostRecords, ThatAnEarlierRecoveryHasAccepted) {
    Log log = open();
    must(must(log.add_stream("s", Writers::one)).append(pattern(0, kRecordBytes), lazy()));
    std::filesystem::rename(as_killed(log), path_);
    log = open();
    expect_each_loss_is_found(as_killed(log), 0);
    expect_each_loss_is_found(path_, 0);
}

TEST_P(LostRecords, OfACopy) {
    Log log = open();
    must(must(log.add_stream("s", Writers::one)).append(pattern(0, kRecordBytes)));
    must(copy_pool(as_killed(log), folder_ / "copy"));
    expect_each_loss_is_found(folder_ / "copy", 0);
}

}  // namespace
}  // namespace cinnabar::log_test

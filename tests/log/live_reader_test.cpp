// Read-only opens beside a writer. They share nothing with it but the file, so it does not matter
// that the writer is in this process.
#include <atomic>
#include <thread>

#include "cinnabar/copy.hpp"
#include "log/fixture.hpp"

namespace cinnabar::log_test {
namespace {

class LiveReader : public LogTest {
  protected:
    void SetUp() override {
        LogTest::SetUp();
        create(16 << 10);
        writer_.emplace(open());
        stream_.emplace(must(writer_->add_stream("s", Writers::many)));
        service_ = must(writer_->add_service("s", "keeper"));
    }

    // Appends and releases without pause, while `look` runs. Each record is the pattern of its
    // number, and the numbers are consecutive.
    template <class Look>
    void beside_a_busy_writer(uint64_t retained_bytes, Look&& look) {
        std::atomic<bool> is_over{false};
        std::thread writing([&] {
            for (uint64_t i = 0; !is_over; ++i) {
                const Lsn lsn =
                    must(stream_->append(numbered(i), i % 8 == 7 ? AppendOptions{} : lazy()));
                if (i % 8 == 7) acknowledged_ = i;
                if (i % 64 == 63 && lsn.value > retained_bytes)
                    must(writer_->release(service_, Lsn{lsn.value - retained_bytes}));
            }
        });
        while (acknowledged_ == 0) std::this_thread::yield();
        EXPECT_NO_THROW(look());
        is_over = true;
        writing.join();
    }
    static std::vector<std::byte> numbered(uint64_t i) {
        return pattern(i, i % 50 == 0 ? 9000 : 8 + i % 700);
    }
    static uint64_t number_of(Bytes payload) {
        uint64_t number = 0;
        std::memcpy(&number, payload.data(), sizeof number);
        return number;
    }

    std::optional<Log> writer_;
    std::optional<Stream> stream_;
    ServiceId service_;
    std::atomic<uint64_t> acknowledged_{0};
};
INSTANTIATE_TEST_SUITE_P(Log, LiveReader, kBoth, medium_name);

TEST_P(LiveReader, DeliversExactlyWhatIsDurable) {
    Log log = open(read_only());
    EXPECT_TRUE(log.report().has_writer);
    Reader reader = must(must(log.stream("s")).read());
    const auto expect_next = [&](Lsn lsn) {
        const Record record = must(reader.next()).value();
        EXPECT_EQ(record.lsn, lsn);
        EXPECT_TRUE(record.known_durable);
    };
    for (uint64_t i = 0; i < 60; ++i) {
        expect_next(must(stream_->append(numbered(i * 25))));
        const Lsn lsn = must(stream_->append(pattern(i, 500), lazy()));
        EXPECT_FALSE(must(reader.next()));
        must(stream_->force(lsn));
        expect_next(lsn);
        const auto member = pattern(i, 300);
        std::vector<Lsn> lsns(3);
        must(stream_->append_batch(std::vector<Bytes>(3, member), {.atomic = i % 2 == 0}, lsns));
        for (const Lsn one : lsns) expect_next(one);
    }
    RecordWriter unfinished = must(stream_->begin_record());
    must(unfinished.write(pattern(1, 100'000)));
    EXPECT_FALSE(must(reader.next(milliseconds(1))));
    unfinished.abandon();
    expect_next(must(stream_->append(pattern(2, 100'000))));
}

TEST_P(LiveReader, KeepsNoWriterOutAndFollowsTheNextOne) {
    const Lsn first = must(stream_->append(pattern(0, 100)));
    must(writer_->close());
    Log log = open(read_only());
    EXPECT_FALSE(log.report().has_writer);
    Reader reader = must(must(log.stream("s")).read());
    EXPECT_EQ(must(reader.next())->lsn, first);
    for (uint64_t run = 0; run < 2; ++run) {
        Log writer = open();
        Stream stream = must(writer.stream("s"));
        for (const Lsn lsn : append_patterns(stream, run, 50, 1000))
            ASSERT_EQ(must(reader.next(milliseconds(15'000)))->lsn, lsn);
        must(must(writer.add_stream("later" + std::to_string(run), Writers::one))
                 .append(pattern(1, 10)));
        EXPECT_EQ(read_all(must(log.stream("later" + std::to_string(run)))).size(), 1u);
    }
}

TEST_P(LiveReader, ThatIsOvertakenKeepsItsBytesAndIsTold) {
    append_patterns(*stream_, 0, 100, 1000);
    Log log = open(read_only());
    const Stream stream = must(log.stream("s"));
    Reader reader = must(stream.read());
    const Record held = *must(reader.next());
    while (stream_->appended().value < 2 * kPoolBytes)
        must(writer_->release(service_, append_patterns(*stream_, 7, 100, 3000).back()));
    EXPECT_EQ(copy_of(held.payload), pattern(0, 1000));
    EXPECT_EQ(code_of(reader.next()), Errc::below_low_water);
    EXPECT_EQ(stream.low_water(), stream_->low_water());
    EXPECT_EQ(read_all(stream).size(), 1u);
}

TEST_P(LiveReader, IsToldIfWhatItDeliveredIsTruncated) {
    const std::vector<Lsn> lsns = append_patterns(*stream_, 0, 100, 1000);
    Log log = open(read_only());
    Reader behind = must(must(log.stream("s")).read());
    Reader ahead = must(must(log.stream("s")).read());
    must(behind.at(lsns[10]));
    must(ahead.at(lsns[99]));
    must(stream_->truncate_after(lsns[11]));
    const Lsn next = must(stream_->append(pattern(100, 10)));
    EXPECT_EQ(must(behind.next())->lsn, lsns[11]);
    EXPECT_EQ(must(behind.next())->lsn, next);
    EXPECT_EQ(code_of(ahead.next()), Errc::discarded);
    EXPECT_EQ(must(ahead.next())->lsn, next);
}

TEST_P(LiveReader, NeverGetsWrongBytesOrFalseCorruption) {
    beside_a_busy_writer(64 << 10, [&] {
        for (int round = 0; round < 10; ++round) {
            Log log = open(read_only());
            EXPECT_TRUE(must(log.check()).empty());
            Reader reader = must(must(log.stream("s")).read());
            std::optional<uint64_t> last;
            for (int i = 0; i < 300; ++i) {
                const auto record = reader.next(milliseconds(15'000));
                if (code_of(record) == Errc::below_low_water) break;
                const Bytes payload = must(record).value().payload;
                const uint64_t number = number_of(payload);
                ASSERT_EQ(number, last.value_or(number - 1) + 1);
                ASSERT_EQ(copy_of(payload), numbered(number));
                last = number;
            }
        }
    });
}

TEST_P(LiveReader, ACopyHasAllThatWasAcknowledgedBeforeIt) {
    beside_a_busy_writer(256 << 10, [&] {
        for (int round = 0; round < 3; ++round) {
            const uint64_t acknowledged = acknowledged_;
            const auto path = folder_ / ("backup" + std::to_string(round));
            must(copy_pool(path_, path));
            Log backup = open_at(path);
            EXPECT_TRUE(must(backup.check()).empty());
            const std::vector<Read> records = read_all(must(backup.stream("s")));
            ASSERT_FALSE(records.empty());
            uint64_t number = number_of(records.front().payload);
            for (const Read& record : records) ASSERT_EQ(record.payload, numbered(number++));
            EXPECT_GT(number, acknowledged);
        }
    });
}

TEST_P(LiveReader, KnowsAFrontierAboveEveryMark) {
    Stream other = must(writer_->add_stream("other", Writers::one));
    const auto record = pattern(0, 3000);
    while (stream_->appended().value < 30'000) must(stream_->append(record));
    // It crosses into the next segment, which no force announces.
    while (stream_->durable() == stream_->appended() || stream_->appended().value < 32'000) {
        must(stream_->force(Lsn{stream_->appended().value - 1}));
        must(stream_->append(record, lazy()));
    }
    must(writer_->release(service_, stream_->durable()));
    while (other.append(record, lazy())) {
    }
    Log log = open(read_only());
    EXPECT_TRUE(read_all(must(log.stream("s"))).empty());
    must(copy_pool(path_, folder_ / "backup"));
}

TEST_P(LiveReader, IsToldIfItsStreamIsRemoved) {
    must(writer_->add_stream("other", Writers::one));
    Log log = open(read_only());
    Reader reader = must(must(log.stream("other")).read());
    must(writer_->remove_stream("other"));
    EXPECT_EQ(code_of(reader.next(milliseconds(15'000))), Errc::not_found);
}

TEST_P(LiveReader, FindsRealCorruption) {
    const std::vector<Lsn> lsns = append_patterns(*stream_, 0, 100, 1000);
    flip_byte(path_, offset_in_file(path_, pattern(40, 1000)));
    Log log = open(read_only());
    const std::vector<Damage> damage = must(log.check());
    ASSERT_EQ(damage.size(), 1u);
    EXPECT_EQ(damage[0].lsn, lsns[40]);
    EXPECT_EQ(code_of(must(must(log.stream("s")).read()).at(lsns[40])), Errc::corrupt);
    EXPECT_EQ(code_of(copy_pool(path_, folder_ / "backup")), Errc::corrupt);
}

TEST_P(LiveReader, ReadersThatOpenAllTheTimeNeverRefuseAWriter) {
    must(writer_->close());
    std::atomic<bool> is_over{false};
    std::thread reading([&] {
        while (!is_over) {
            EXPECT_EQ(code_of(Log::open(path_, read_only())), Errc{});
            std::this_thread::sleep_for(milliseconds(5));
        }
    });
    for (int i = 0; i < 10; ++i) EXPECT_EQ(code_of(Log::open(path_, options())), Errc{});
    is_over = true;
    reading.join();
}

TEST_P(LiveReader, AFollowerIsToldWhenItsFileIsReplacedButNotWhenItIsRenamed) {
    must(stream_->append(pattern(0, 100)));
    Log beside = open(read_only());
    Reader follower = must(must(beside.stream("s")).read());
    std::filesystem::rename(path_, folder_ / "moved");
    EXPECT_TRUE(must(follower.next()));
    EXPECT_FALSE(must(follower.wait({})));
    must(copy_pool(folder_ / "moved", path_));
    EXPECT_EQ(code_of(follower.next()), Errc::replaced);
    std::filesystem::remove(path_);
    std::filesystem::remove(folder_ / "moved");
    EXPECT_FALSE(must(follower.next()));
    EXPECT_EQ(code_of(follower.wait(std::chrono::seconds(1))), Errc::replaced);
}

TEST_P(LiveReader, AFollowerIsToldWhenItsFileIsRolledBack) {
    must(stream_->append(pattern(0, 100)));
    const auto snapshot = as_killed();
    must(stream_->append(pattern(1, 100)));
    Log beside = open(read_only());
    Reader follower = must(must(beside.stream("s")).read());
    while (must(follower.next())) continue;
    stream_.reset();
    writer_.reset();
    std::filesystem::copy_file(snapshot, path_, std::filesystem::copy_options::overwrite_existing);
    stream_.emplace(must(writer_.emplace(open()).stream("s")));
    append_patterns(*stream_, 2, 3, 100);
    EXPECT_EQ(code_of(follower.next()), Errc::replaced);
}

}  // namespace
}  // namespace cinnabar::log_test

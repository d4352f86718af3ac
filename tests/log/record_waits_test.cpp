// Reader::wait_async, in the writer's process and in a read-only log.
#include <atomic>
#include <future>
#include <thread>

#include "log/fixture.hpp"

namespace cinnabar::log_test {
namespace {

constexpr auto kForEver = std::chrono::nanoseconds::max();

// A wait whose promise throws if it is reported twice.
struct Waiting {
    explicit Waiting(Reader& reader, std::chrono::nanoseconds timeout = kForEver) {
        const auto promise = std::make_shared<std::promise<Result<bool>>>();
        result = promise->get_future();
        wait = must(reader.wait_async(
            timeout, [promise](Result<bool> found) { promise->set_value(std::move(found)); }));
    }
    bool is_pending() const {
        return result.wait_for(milliseconds(20)) == std::future_status::timeout;
    }

    std::future<Result<bool>> result;
    PendingWait wait;
};

auto count_threads() {
    return std::distance(std::filesystem::directory_iterator("/proc/self/task"), {});
}

class RecordWaits : public LogTest {
  protected:
    void SetUp() override {
        LogTest::SetUp();
        create();
        log_.emplace(open());
        stream_.emplace(must(log_->add_stream("s", Writers::one)));
    }
    Log& log() { return *log_; }           // NOLINT(bugprone-unchecked-optional-access)
    Stream& stream() { return *stream_; }  // NOLINT(bugprone-unchecked-optional-access)

  private:
    std::optional<Log> log_;
    std::optional<Stream> stream_;
};
INSTANTIATE_TEST_SUITE_P(Log, RecordWaits, kBoth, medium_name);

TEST_P(RecordWaits, EachFrontierEndsItsOwnWaits) {
    must(stream().append(pattern(0, 10)));
    Log other = open(read_only());
    Reader durable = must(stream().read(stream().durable()));
    Reader published = must(stream().read(stream().durable(), Frontier::published));
    Reader outside = must(must(other.stream("s")).read(stream().durable()));
    Waiting for_durable(durable), for_published(published), for_outside(outside);
    EXPECT_TRUE(for_published.is_pending());

    const Lsn lsn = must(stream().append(pattern(1, 10), lazy()));
    EXPECT_TRUE(must(for_published.result.get()));
    EXPECT_TRUE(for_durable.is_pending() && for_outside.is_pending());
    must(stream().force(lsn));
    EXPECT_TRUE(must(for_durable.result.get()) && must(for_outside.result.get()));
    EXPECT_TRUE(must(Waiting(outside).result.get())) << "the record is still to be read";
    EXPECT_EQ(must(outside.next()).value_or(Record{}).lsn, lsn);
}

TEST_P(RecordWaits, EndWithoutARecord) {
    std::optional<Reader> reader = must(stream().read());
    EXPECT_EQ(code_of(reader->wait_async(kForEver, {})), Errc::invalid_argument);
    EXPECT_FALSE(must(Waiting(*reader, milliseconds(1)).result.get()));
    EXPECT_FALSE(must(Waiting(*reader, milliseconds(-1)).result.get()));

    Waiting cancelled(*reader);
    cancelled.wait.cancel();
    Waiting replaced(*reader), read_meanwhile(*reader);
    EXPECT_FALSE(must(reader->next()));
    Waiting destroyed(*reader);
    reader = must(stream().read());
    for (Waiting* const one : {&cancelled, &replaced, &read_meanwhile, &destroyed})
        EXPECT_EQ(code_of(one->result.get()), Errc::cancelled);

    Waiting closed(*reader);
    must(log().close());
    EXPECT_FALSE(closed.is_pending());
    EXPECT_EQ(code_of(closed.result.get()), Errc::failed);
    EXPECT_EQ(code_of(reader->wait_async(kForEver, [](const Result<bool>&) {})), Errc::failed);
}

TEST_P(RecordWaits, ACancelledWaitDoesNotHoldItsStream) {
    for (int round = 0; round < 20; ++round) {
        {
            Stream other = must(log().add_stream("t", Writers::one));
            Reader reader = must(other.read());
            Waiting for_record(reader);
            must(other.append(pattern(0, 10)));
            EXPECT_TRUE(must(for_record.result.get()) && must(reader.next()));
            const Waiting left_behind(reader);
        }
        must(log().remove_stream("t"));
    }
}

TEST_P(RecordWaits, NoticeThatTheFileOfAReadOnlyLogWasRemoved) {
    Log other = open(read_only());
    Reader reader = must(must(other.stream("s")).read());
    Waiting waiting(reader);
    std::filesystem::remove(path_);
    EXPECT_EQ(code_of(waiting.result.get()), Errc::replaced);
}

TEST_P(RecordWaits, TenThousandHoldNoThread) {
    std::vector<Reader> readers;
    std::vector<Waiting> waits;
    const auto before = count_threads();
    readers.reserve(10'000);
    for (int i = 0; i < 10'000; ++i) readers.push_back(must(stream().read()));
    waits.reserve(readers.size());
    for (Reader& reader : readers) waits.emplace_back(reader);
    EXPECT_LE(count_threads(), before + 3);  // A sanitizer may start one.
    must(stream().append(pattern(0, 10)));
    for (Waiting& waiting : waits) ASSERT_TRUE(must(waiting.result.get()));
}

TEST_P(RecordWaits, AFollowerMissesNoRecordBesideTheWriter) {
    constexpr uint64_t kRecords = 300;
    Reader reader = must(stream().read());
    uint64_t seen = 0;
    std::promise<void> all_seen;
    std::function<void(Result<bool>)> follow = [&](const Result<bool>& found) {
        ASSERT_TRUE(must(found));
        while (const auto record = must(reader.next()))
            EXPECT_EQ(copy_of(record->payload), pattern(seen++, 700));
        if (seen == kRecords) return all_seen.set_value();
        must(reader.wait_async(kForEver, follow));
    };
    must(reader.wait_async(kForEver, follow));
    for (uint64_t i = 0; i < kRecords; ++i) must(stream().append(pattern(i, 700)));
    all_seen.get_future().get();
    must(log().close());
}

}  // namespace
}  // namespace cinnabar::log_test

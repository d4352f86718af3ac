// Forces that the caller does not wait for, and the timer for lazy records.
#include <atomic>
#include <future>
#include <latch>
#include <thread>

#include "fixture.hpp"
#include "msync.hpp"

namespace cinnabar::log_test {
namespace {

class RequestForce : public LogTest {
  protected:
    static constexpr std::chrono::seconds kPatience{50};

    void SetUp() override {
        LogTest::SetUp();
        create(64 << 10);
    }
    void TearDown() override {
        before_msync = nullptr;
        disk_fails = false;
        LogTest::TearDown();
    }

    static size_t thread_count() {
        const std::filesystem::directory_iterator tasks("/proc/self/task");
        return static_cast<size_t>(std::distance(begin(tasks), end(tasks)));
    }

    // Appends a lazy record, and counts the report on it.
    Lsn request(Stream& stream, uint64_t number) {
        const Lsn lsn = must(stream.append(pattern(number, 100), lazy()));
        must(stream.on_durable(lsn, [this, lsn](const Result<Lsn>& durable) {
            EXPECT_TRUE(!durable || *durable > lsn);
            ++(durable ? durable_ : failed_);
        }));
        must(stream.request_force(lsn));
        return lsn;
    }

    // The next sync waits for `go_on_`. Call it before that sync is requested.
    void hold_next_sync() {
        before_msync = [this] {
            if (syncs_++ != 0) return;
            is_held_.count_down();
            go_on_.wait();
        };
    }

    std::atomic<int> durable_ = 0, failed_ = 0, syncs_ = 0;
    std::latch is_held_{1}, go_on_{1};
};
class RequestForceOnDisk : public RequestForce {};
INSTANTIATE_TEST_SUITE_P(Log, RequestForce, kBoth, medium_name);
INSTANTIATE_TEST_SUITE_P(Log, RequestForceOnDisk, ::testing::Values(kPage), medium_name);

TEST_P(RequestForce, OnlyARequestOnADiskStartsAThread) {
    Log log = open();
    Stream stream = must(log.add_stream("s", Writers::one));
    must(stream.append(pattern(0, 100)));
    const size_t before = thread_count();
    const Lsn lsn = request(stream, 1);
    const bool is_disk = log.medium().domain == Domain::page;
    EXPECT_EQ(thread_count() > before, is_disk);
    EXPECT_TRUE(is_disk || durable_ == 1);
    must(stream.wait_durable(lsn, kPatience));
    must(log.close());
    EXPECT_EQ(durable_, 1);
}

TEST_P(RequestForce, IsRefusedAsAForceIs) {
    Log log = open();
    Stream stream = must(log.add_stream("s", Writers::one));
    const Lsn lsn = must(stream.append(pattern(0, 100), lazy()));
    EXPECT_EQ(code_of(stream.request_force(stream.appended())), Errc::never_appended);
    EXPECT_EQ(std::async([&] { return code_of(stream.request_force(lsn)); }).get(),
              Errc::wrong_thread);
    Log reading = open(read_only());
    EXPECT_EQ(code_of(must(reading.stream("s")).request_force(lsn)), Errc::read_only);
    must(log.close());
    EXPECT_EQ(code_of(stream.request_force(lsn)), Errc::failed);
}

TEST_P(RequestForce, ATimerForcesLazyRecordsBesideTheirOnlyWriter) {
    OpenOptions timed = options();
    timed.force_lazy_within = milliseconds(1);
    Log log = open(timed);
    Stream stream = must(log.add_stream("s", Writers::one));
    for (uint64_t i = 0; i < 3000; ++i) {
        const Lsn lsn =
            must(stream.append(pattern(i, 100), i % 97 == 0 ? AppendOptions() : lazy()));
        if (i % 500 == 499) must(stream.wait_durable(lsn, kPatience));
    }
    EXPECT_EQ(read_all(stream).size(), 3000U);
    EXPECT_TRUE(must(log.check()).empty());
}

TEST_P(RequestForce, ATimerNeedsAPositiveTimeWithinADay) {
    for (const milliseconds time : {milliseconds(0), milliseconds(-1), milliseconds::max()}) {
        OpenOptions timed = options();
        timed.force_lazy_within = time;
        EXPECT_EQ(code_of(Log::open(path_, timed)), Errc::invalid_argument);
    }
}

TEST_P(RequestForce, WritersOfEveryKindShareAStreamThatIsReleased) {
    constexpr int kEach = 600;
    Log log = open();
    Stream stream = must(log.add_stream("s", Writers::many));
    const ServiceId service = must(log.add_service("s", "service"));
    const auto request_many = [&] {
        for (uint64_t i = 0; i < kEach; ++i) request(stream, i);
    };
    std::jthread first(request_many), second(request_many);
    for (uint64_t i = 0; i < 50; ++i)
        must(log.release(service, must(stream.append(pattern(i, 5000)))));
    first.join();
    second.join();
    must(log.close());
    EXPECT_EQ(durable_, 2 * kEach);
    EXPECT_EQ(failed_, 0);
}

TEST_P(RequestForceOnDisk, RequestsOfAllStreamsShareTheNextSync) {
    Log log = open();
    std::vector<Stream> streams;
    for (const char* name : {"s", "t", "u"}) {
        streams.push_back(must(log.add_stream(name, Writers::one)));
        must(streams.back().append(pattern(0, 100)));
    }
    hold_next_sync();
    request(streams[0], 1);
    is_held_.wait();
    std::vector<Lsn> last(streams.size());
    for (size_t i = 0; i < 30; ++i) last[i % 3] = request(streams[i % 3], i);
    EXPECT_EQ(durable_, 0);
    go_on_.count_down();
    for (size_t i = 0; i < last.size(); ++i) must(streams[i].wait_durable(last[i], kPatience));
    EXPECT_EQ(syncs_, 2);
    must(log.close());
    EXPECT_EQ(durable_, 31);
}

TEST_P(RequestForceOnDisk, AFailedSyncFailsEachRequestOnce) {
    Log log = open();
    Stream stream = must(log.add_stream("s", Writers::one));
    must(stream.append(pattern(0, 100)));
    hold_next_sync();
    const Lsn first = request(stream, 1);
    is_held_.wait();
    for (uint64_t i = 0; i < 9; ++i) request(stream, i);
    disk_fails = true;
    go_on_.count_down();
    EXPECT_EQ(code_of(stream.wait_durable(first, kPatience)), Errc::failed);
    EXPECT_EQ(code_of(stream.request_force(first)), Errc::failed);
    disk_fails = false;  // libpmemobj syncs when it closes.
    EXPECT_EQ(code_of(log.close()), Errc::failed);
    EXPECT_EQ(durable_, 0);
    EXPECT_EQ(failed_, 10);
}

TEST_P(RequestForceOnDisk, RemovingAStreamEndsItsRequests) {
    Log log = open();
    for (int round = 0; round < 20; ++round) {
        {
            Stream stream = must(log.add_stream("s", Writers::one));
            for (uint64_t i = 0; i < 5; ++i) request(stream, i);
        }
        must(log.remove_stream("s"));
        ASSERT_EQ(durable_ + failed_, 5 * (round + 1));
    }
}

}  // namespace
}  // namespace cinnabar::log_test

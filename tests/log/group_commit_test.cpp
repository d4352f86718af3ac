// Group commit on a disk, with real threads. The first sync is held until all other writers sleep,
// so that they form exactly one further round.
#include <pthread.h>

#include <atomic>
#include <thread>

#include "fixture.hpp"
#include "msync.hpp"

namespace cinnabar::log_test {
namespace {

// Whether a thread of this process is in an interruptible sleep, as it is in a futex.
bool is_asleep(pid_t thread) {
    std::ifstream file("/proc/self/task/" + std::to_string(thread) + "/stat");
    std::string status;
    std::getline(file, status);
    return contains(status, ") S ");
}

class GroupCommit : public LogTest {
  protected:
    static constexpr size_t kFollowers = 6;

    void SetUp() override {
        LogTest::SetUp();
        create(64 << 10);
        log_ = open();
    }
    void TearDown() override {
        before_msync = nullptr;
        disk_fails = false;
        streams_.clear();
        log_.reset();
        LogTest::TearDown();
    }

    void add_streams(size_t count) {
        for (size_t i = 0; i < count; ++i) {
            streams_.push_back(must(log_->add_stream("s" + std::to_string(i), Writers::many)));
            must(streams_.back().append(pattern(0, 100)));
        }
    }

    // Starts each follower during the first sync, and calls `at_second_sync` before the next one.
    // Returns the followers' results.
    std::vector<Result<Lsn>> force_during_a_sync(const std::function<void()>& at_second_sync) {
        std::vector<Result<Lsn>> results(kFollowers);
        std::vector<std::thread> followers;
        before_msync = [&] {
            if (++syncs_ > 1) return at_second_sync();
            for (size_t i = 0; i < kFollowers; ++i) followers.push_back(start(i, results[i]));
        };
        first_ = streams_[0].append(pattern(1, 100));
        for (std::thread& follower : followers) follower.join();
        before_msync = nullptr;
        return results;
    }

    // Returns when the new thread has stored its record and sleeps.
    std::thread start(size_t number, Result<Lsn>& result) {
        Stream& stream = streams_[number % streams_.size()];
        const Lsn before = stream.published();
        std::atomic<pid_t> id = 0;
        std::thread thread([&stream, &result, &id, number] {
            id = ::gettid();
            result = stream.append(pattern(number + 2, 100));
        });
        while (id == 0 || stream.published() == before || !is_asleep(id))
            std::this_thread::sleep_for(milliseconds(1));
        return thread;
    }

    void expect_one_further_sync() {
        for (const auto& result : force_during_a_sync([] {})) EXPECT_EQ(code_of(result), Errc{});
        EXPECT_EQ(syncs_, 2);
        uint64_t counted = 0;
        for (const Stream& stream : streams_) {
            EXPECT_EQ(stream.durable(), stream.appended());
            counted += stream.counters().fences - 1;
        }
        EXPECT_EQ(counted, 2U);
    }

    std::optional<Log> log_;
    std::vector<Stream> streams_;
    std::atomic<int> syncs_ = 0;
    Result<Lsn> first_;
};
INSTANTIATE_TEST_SUITE_P(Log, GroupCommit, ::testing::Values(kPage), medium_name);

TEST_P(GroupCommit, OneSyncServesAllWritersOfAStream) {
    add_streams(1);
    expect_one_further_sync();
}

TEST_P(GroupCommit, OneSyncServesTheWritersOfAllStreams) {
    add_streams(kFollowers);
    expect_one_further_sync();
}

TEST_P(GroupCommit, ALeaderIsNotCancelledInItsSync) {
    add_streams(1);
    before_msync = [] {
        ::pthread_cancel(::pthread_self());
        ::pthread_testcancel();  // The C library's msync is a cancellation point too.
    };
    bool acknowledged = false;
    std::thread([&] { acknowledged = streams_[0].append(pattern(1, 100)).has_value(); }).join();
    EXPECT_TRUE(acknowledged);
}

TEST_P(GroupCommit, AFailedSyncFailsEveryWriterOfItsRound) {
    add_streams(3);
    const auto results = force_during_a_sync([] { disk_fails = true; });
    EXPECT_EQ(code_of(first_), Errc{});
    for (const auto& result : results) EXPECT_EQ(code_of(result), Errc::io);
    EXPECT_EQ(syncs_, 2);
    for (const Stream& stream : streams_) EXPECT_LT(stream.durable(), stream.appended());
}

TEST_P(GroupCommit, WritersThatWaitAfterAFailedSyncAreNotSynced) {
    add_streams(3);
    disk_fails = true;
    const auto results = force_during_a_sync([] {});
    EXPECT_EQ(code_of(first_), Errc::io);
    for (const auto& result : results) EXPECT_EQ(code_of(result), Errc::failed);
    EXPECT_EQ(syncs_, 1);
}

}  // namespace
}  // namespace cinnabar::log_test

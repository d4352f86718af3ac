// Records that reach a disk by system calls, beside those that go through the mapping.
#include <sys/resource.h>
#include <sys/syscall.h>

#include <barrier>
#include <csignal>
#include <cstdio>

#include "cinnabar/mirror.hpp"
#include "fixture.hpp"
#include "msync.hpp"
#include "os/file.hpp"

namespace {

std::atomic<ino_t> full_file = 0;

}  // namespace

// The disk of that file takes a part of a write, and then has no more space.
extern "C" ssize_t pwrite(int fd, const void* buf, size_t n, off_t offset) {
    struct stat status = {};
    if (full_file == 0 || ::fstat(fd, &status) != 0 || status.st_ino != full_file)
        return ::syscall(SYS_pwrite64, fd, buf, n, offset);
    if (n > 3000) return ::syscall(SYS_pwrite64, fd, buf, 3000, offset);
    errno = ENOSPC;
    return -1;
}

namespace cinnabar::log_test {
namespace {

class FileWrites : public LogTest {
  protected:
    void TearDown() override {
        before_msync = nullptr;
        full_file = 0;
        LogTest::TearDown();
    }

    static long page_faults() {
        rusage usage = {};
        ::getrusage(RUSAGE_THREAD, &usage);
        return usage.ru_minflt + usage.ru_majflt;
    }

    void expect_failed_write(const std::filesystem::path& file, size_t bytes,
                             Durability durability) {
        Log log = open();
        Stream stream = must(log.add_stream("s" + std::to_string(++streams_), Writers::one));
        const Lsn kept = must(stream.append(pattern(1, 5000)));
        full_file = os::status_of(file)->st_ino;
        const auto refused = stream.append(pattern(2, bytes), {.durability = durability});
        ASSERT_EQ(code_of(refused), Errc::io);
        EXPECT_TRUE(contains(refused.error().message, "No space left")) << refused.error().message;
        EXPECT_TRUE(contains(refused.error().message, file.string())) << refused.error().message;
        EXPECT_EQ(code_of(stream.append(pattern(3, 10))), Errc::failed);
        full_file = 0;
        EXPECT_EQ(code_of(log.close()), Errc::failed);
        log = open();
        EXPECT_EQ(read_all(must(log.stream(stream.name()))).at(0).lsn, kept);
        EXPECT_TRUE(must(log.check()).empty());
    }

    int streams_ = 0;
};
INSTANTIATE_TEST_SUITE_P(Log, FileWrites, ::testing::Values(kRealDisk), medium_name);

// The sizes lie around the limits of the system call, of a large write and of its buffer.
TEST_P(FileWrites, RecordsOfAllSizesReachReadersTheMirrorAndTheNextRun) {
    const char* const given = std::getenv("CINNABAR_SEED");
    const uint64_t seed = given != nullptr ? std::stoull(given) : 1;
    std::printf("CINNABAR_SEED=%lu\n", seed);
    std::mt19937_64 random(seed);
    must(Log::create(path_, {.pool_bytes = 24 * kMegabyte,
                             .segment_bytes = 4 * kMegabyte,
                             .max_pool_bytes = 128 * kMegabyte}));
    must(set_mirror(path_, folder_ / "mirror"));
    Log log = open();
    Stream stream = must(log.add_stream("s", Writers::one));
    Log reading = open(read_only());
    Reader follower = must(must(reading.stream("s")).read());
    std::vector<Read> followed;
    std::vector<size_t> sizes;
    for (const size_t around : {100U, 4000U, 32U << 10, 256U << 10, 512U << 10, 1U << 20})
        for (int i = 0; i < 10; ++i) sizes.push_back(around - 96 + random() % 128);
    std::ranges::shuffle(sizes, random);
    for (size_t i = 0; i < sizes.size(); ++i) {
        const auto record = pattern(i, sizes[i]);
        const size_t cut = random() % record.size();
        const std::array<Bytes, 3> pieces{Bytes(record).first(cut), {}, Bytes(record).subspan(cut)};
        const bool is_forced = i + 1 < sizes.size() && random() % 2 == 0;
        must(stream.append(pieces, is_forced ? AppendOptions() : lazy()));
        while (const auto seen = must(follower.next()))
            followed.push_back({seen->lsn, copy_of(seen->payload)});
    }
    const auto expect_all = [&](const std::vector<Read>& records) {
        ASSERT_EQ(records.size(), sizes.size());
        for (size_t i = 0; i < sizes.size(); ++i)
            ASSERT_TRUE(records[i].payload == pattern(i, sizes[i])) << i;
    };
    expect_all(read_all(stream, {}, Frontier::published));
    must(log.close());
    while (const auto seen = must(follower.next(milliseconds(10))))
        followed.push_back({seen->lsn, copy_of(seen->payload)});
    expect_all(followed);
    std::filesystem::remove(path_);
    Log mirror = must(Log::open(folder_ / "mirror", read_only()));
    expect_all(read_all(must(mirror.stream("s"))));
}

TEST_P(FileWrites, ALazyRecordSurvivesAKill) {
    create(kMegabyte, 16 * kMegabyte);
    Log log = open();
    must(must(log.add_stream("s", Writers::one)).append(pattern(1, 100'000), lazy()));
    Log next = open_at(as_killed(log));
    EXPECT_TRUE(read_all(must(next.stream("s"))).at(0).payload == pattern(1, 100'000));
}

TEST_P(FileWrites, ALargeForceTakesNoFaultForEachPage) {
    create(kMegabyte, 16 * kMegabyte);
    Log log = open();
    Stream stream = must(log.add_stream("s", Writers::one));
    const auto record = pattern(1, 200'000);
    must(stream.append(record));
    const long before = page_faults();
    for (int i = 0; i < 20; ++i) must(stream.append(record));
    EXPECT_LT(page_faults() - before, 20 * 200'000 / ::sysconf(_SC_PAGESIZE) / 2);
}

// A store through the mapping would fault, and would dirty the large record's whole folio.
TEST_P(FileWrites, ASmallRecordAfterALargeOneDoesNotUseTheMapping) {
#ifdef __SANITIZE_ADDRESS__
    GTEST_SKIP() << "the sanitizer's stack frames take page faults of their own";
#endif
    create(8 * kMegabyte, 48 * kMegabyte);
    Log log = open();
    Stream stream = must(log.add_stream("s", Writers::one));
    const auto large = pattern(1, 50'000), small = pattern(2, 100);
    long faults = 0;
    for (int i = 0; i < 40; ++i) {
        must(stream.append(large, lazy()));
        const long before = page_faults();
        must(stream.append(small));
        faults += page_faults() - before;
    }
    EXPECT_LT(faults, 20);
}

// A pool that refuses system calls shows which way a record takes.
TEST_P(FileWrites, OnlyAWriterThatForcesEachSmallRecordAvoidsTheMapping) {
    create(kMegabyte, 16 * kMegabyte);
    Log log = open();
    Stream stream = must(log.add_stream("s", Writers::one));
    for (int force = 0; force < 5; ++force) {
        if (force == 2) full_file = os::status_of(path_)->st_ino;
        must(stream.append(pattern(1, 100), lazy()));
        must(stream.append(pattern(2, 100)));
    }
    must(stream.append(pattern(3, 100)));
    EXPECT_EQ(code_of(stream.append(pattern(4, 100))), Errc::io);
}

TEST_P(FileWrites, AFailedWriteFailsThePoolAndLosesNoAcknowledgedRecord) {
    create(64 << 10);
    for (const Durability durability : {Durability::forced, Durability::lazy})
        for (const size_t bytes : {5000U, 30'000U}) expect_failed_write(path_, bytes, durability);
}

TEST_P(FileWrites, AFailedWriteToTheMirrorFailsThePool) {
    create(64 << 10);
    must(set_mirror(path_, folder_ / "mirror"));
    expect_failed_write(folder_ / "mirror", 5000, Durability::forced);
}

TEST_P(FileWrites, ALimitOnFileSizesDoesNotHoldWithinThePool) {
    create(64 << 10);
    expect_ends_well([&] {
        Log log = open();
        Stream stream = must(log.add_stream("s", Writers::one));
        // A limit that was read only once for each segment would end the process here.
        must(stream.append(pattern(0, 10'000)));
        const rlimit small{4096, 4096};
        ASSERT_EQ(::setrlimit(RLIMIT_FSIZE, &small), 0);
        for (uint64_t i = 0; i < 20; ++i) must(stream.append(pattern(i, 10'000)));
        EXPECT_EQ(read_all(stream).size(), 21U);
    });
}

TEST_P(FileWrites, AFileThatWasTruncatedIsNotLengthenedAgain) {
    create(64 << 10);
    ::setenv("CINNABAR_TEST_FOLDER", folder_.c_str(), 1);
    const auto append_after_truncation = [&] {
        ::signal(SIGBUS, SIG_DFL);  // Sanitizers have a handler of their own.
        Log log = open();
        Stream stream = must(log.add_stream("s", Writers::one));
        must(stream.append(pattern(1, 100)));
        std::filesystem::resize_file(path_, 8192);
        const bool has_failed = code_of(stream.append(pattern(2, 5000))) == Errc::io;
        ::_exit(has_failed && std::filesystem::file_size(path_) == 8192 ? 0 : 1);
    };
    EXPECT_EXIT(append_after_truncation(), ::testing::ExitedWithCode(0), "");
    ::unsetenv("CINNABAR_TEST_FOLDER");
}

// If the second sync began after the first, the first would wait at the barrier for ever.
TEST_P(FileWrites, BothFilesOfAMirrorAreSyncedAtTheSameTime) {
    create(64 << 10);
    must(set_mirror(path_, folder_ / "mirror"));
    Log log = open();
    Stream stream = must(log.add_stream("s", Writers::one));
    std::atomic<int> pairs = 0;
    std::barrier both(2, [&]() noexcept { ++pairs; });
    before_msync = [&] { both.arrive_and_wait(); };
    for (uint64_t i = 0; i < 5; ++i) must(stream.append(pattern(i, 100)));
    before_msync = nullptr;
    EXPECT_GE(pairs, 5);
}

}  // namespace
}  // namespace cinnabar::log_test

// Pools on a real file system whose device fails. This program replaces the calls that sync, so
// that the device can reject exactly one of them.
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <sys/uio.h>

#include <csignal>
#include <fstream>
#include <functional>

#include "cinnabar/copy.hpp"
#include "cinnabar/mirror.hpp"
#include "failing_disk.hpp"
#include "fixture.hpp"
#include "os/extents.hpp"
#include "os/mapping.hpp"
#include "os/stale_blocks.hpp"
#include "os/sync_owner.hpp"
#include "pool/pmemobj/metadata.hpp"
#include "pool/pool.hpp"

namespace {

// They run before and after each sync.
std::function<void()> before_sync, after_sync;
bool refuses_memory_files = false;
// It is called with a function that does the write-back.
std::function<void(const std::function<int()>&)> around_write_back;

template <class... Arguments>
long sync_call(long number, Arguments... arguments) {
    if (before_sync) before_sync();
    const long result = ::syscall(number, arguments...);
    const int error = errno;
    if (after_sync) after_sync();
    errno = error;
    return result;
}

}  // namespace

// NOLINTBEGIN(readability-inconsistent-declaration-parameter-name)
extern "C" int msync(void* at, size_t length, int flags) {
    return static_cast<int>(sync_call(SYS_msync, at, length, flags));
}
extern "C" int fdatasync(int file) {
    return static_cast<int>(sync_call(SYS_fdatasync, file));
}
extern "C" ssize_t pwritev2(int file, const iovec* parts, int count, off_t offset, int flags) {
    return sync_call(SYS_pwritev2, file, parts, count, offset, 0, flags);
}
extern "C" int sync_file_range(int file, off_t offset, off_t length, unsigned flags) {
    int result = 0;
    const auto call = [&] {
        return result =
                   static_cast<int>(::syscall(SYS_sync_file_range, file, offset, length, flags));
    };
    around_write_back ? around_write_back(call) : void(call());
    return result;
}
extern "C" int memfd_create(const char* name, unsigned flags) noexcept {
    errno = ENOSYS;
    return refuses_memory_files ? -1 : static_cast<int>(::syscall(SYS_memfd_create, name, flags));
}
// NOLINTEND(readability-inconsistent-declaration-parameter-name)

namespace cinnabar::log_test {
namespace {

constexpr size_t kRecordBytes = 1000;

class DiskErrors : public FailingDiskTest {
  protected:
    void TearDown() override {
        before_sync = after_sync = nullptr;
        around_write_back = nullptr;
        refuses_memory_files = false;
    }

    std::filesystem::path pool() const { return path() / "pool"; }
    std::filesystem::path mirror() const { return path() / "mirror"; }

    // The pool has the stream "s" with ten records.
    void create() const {
        must(Log::create(pool(), {.pool_bytes = kPoolBytes, .segment_bytes = 256 << 10}));
        Log log = must(Log::open(pool()));
        Stream stream = must(log.add_stream("s", Writers::one));
        append_patterns(stream, 0, 10, kRecordBytes);
    }

    // Unlike a new pool, a copy has blocks that were never written.
    void create_with_unwritten_blocks() const {
        create();
        std::filesystem::rename(pool(), path() / "original");
        must(copy_pool(path() / "original", pool()));
    }

    static Lsn append_lazily(Stream& stream, uint64_t count, size_t length = kRecordBytes) {
        Lsn last;
        for (uint64_t i = 0; i < count; ++i) last = must(stream.append(pattern(i, length), lazy()));
        return last;
    }

    // Appends to a stream, empties the cache, and looks for the records and the first ten.
    void expect_appends_to_last(const char* name = "s") {
        std::vector<Lsn> lsns;
        {
            Log log = must(Log::open(pool()));
            Stream stream = log.stream(name) ? must(log.stream(name))
                                             : must(log.add_stream(name, Writers::one));
            lsns = append_patterns(stream, 1000, 200, kRecordBytes);
            must(log.close());
        }
        reader_.reset();
        remount();
        Log log = must(Log::open(pool()));
        EXPECT_EQ(lsns_in(read_all(must(log.stream(name)), lsns.front())), lsns);
        EXPECT_EQ(read_all(must(log.stream("s"))).at(9).payload, pattern(9, kRecordBytes));
        EXPECT_TRUE(must(log.check()).empty());
    }

    void fail_a_force(const std::filesystem::path& file) {
        Log log = must(Log::open(pool()));
        Stream stream = must(log.stream("s"));
        fail_unwritten_blocks(file);
        // Crossing into the next segment syncs too.
        Result<Lsn> last;
        for (uint64_t i = 0; i < 220 && last; ++i)
            last = stream.append(pattern(i, kRecordBytes), lazy());
        EXPECT_FALSE(last && stream.force(*last));
        EXPECT_FALSE(log.close());
        heal();
    }

    // The kernel does not drop the pages that a reader has mapped.
    void map_as_a_reader(const std::filesystem::path& file) {
        const os::File opened = must(os::File::open(file));
        reader_ = must(os::Mapping::map(opened, os::Mapping::Access::read, opened.size()));
        EXPECT_TRUE(os::find_unreadable(reader_->base(), reader_->bytes()).empty());
    }

    static void drop_cache(const std::filesystem::path& file) {
        ::posix_fadvise(must(os::File::open(file)).descriptor(), 0, 0, POSIX_FADV_DONTNEED);
    }

    // Takes all pages of the pool out of memory that the kernel could reclaim.
    void reclaim_pages() const {
        must(must(os::File::open(pool())).sync());
        std::ifstream maps("/proc/self/maps");
        for (std::string line; std::getline(maps, line);) {
            if (!line.ends_with(pool().native()) || !contains(line, "s ")) continue;
            size_t dash = 0;
            const uintptr_t begin = std::stoull(line, &dash, 16);
            ::madvise(reinterpret_cast<void*>(begin),
                      std::stoull(line.substr(dash + 1), nullptr, 16) - begin, MADV_DONTNEED);
        }
        drop_cache(pool());
    }

    static void shut_down_file_system_of(const std::filesystem::path& file) {
        uint32_t without_flush = 2;
        ASSERT_EQ(::ioctl(must(os::File::open(file)).descriptor(), _IOR('X', 125, uint32_t),
                          &without_flush),
                  0);
    }

    // Returns whether the nth sync was reached.
    bool with_rejected_sync(int nth, const std::function<void()>& work) {
        int syncs = 0;
        before_sync = [&] {
            if (++syncs == nth) reject_writes();
        };
        after_sync = [&] {
            if (syncs == nth) heal();
        };
        work();
        before_sync = after_sync = nullptr;
        return syncs >= nth;
    }

    // Lazy records fail in a write-back that no call has waited for. Returns the last.
    Lsn fail_in_background(Stream& stream, const std::filesystem::path& file) {
        fail_unwritten_blocks(file);
        const Lsn last = append_lazily(stream, 220);
        write_back(file);
        heal();
        return last;
    }

    std::unique_ptr<os::Mapping> reader_;
};
INSTANTIATE_TEST_SUITE_P(Log, DiskErrors, kExt4AndXfs, name_of_file_system);

TEST_P(DiskErrors, AReopenTrustsOnlyTheDevice) {
    create_with_unwritten_blocks();
    fail_a_force(pool());
    expect_appends_to_last();
}

TEST_P(DiskErrors, AReopenBesideAReaderTrustsOnlyTheDevice) {
    create_with_unwritten_blocks();
    fail_a_force(pool());
    map_as_a_reader(pool());
    expect_appends_to_last();
}

TEST_P(DiskErrors, AReopenSurvivesFailedPagesThatHaveLeftTheCache) {
    create_with_unwritten_blocks();
    fail_a_force(pool());
    drop_cache(pool());
    expect_appends_to_last();
}

TEST_P(DiskErrors, AReopenTrustsOnlyTheDeviceOfTheMirror) {
    create();
    must(set_mirror(pool(), mirror()));
    {
        Log log = must(Log::open(pool()));
        Stream stream = must(log.stream("s"));
        const Lsn last = append_lazily(stream, 100);
        write_back(pool());
        reject_writes();
        EXPECT_FALSE(stream.force(last));
        EXPECT_FALSE(log.close());
        heal();
    }
    expect_appends_to_last();
}

// On ext4 of some kernels, such a page cannot be read until it is written again.
TEST_P(DiskErrors, AnOpenOverwritesAnUnreadablePageAfterTheEnd) {
    create_with_unwritten_blocks();
    const uint64_t last = offset_in_file(pool(), pattern(9, kRecordBytes));
    {
        const os::File file = must(os::File::open(pool(), O_RDWR));
        fail_unwritten_blocks(pool());
        must(file.write(last / 4096 * 4096 + (128 << 10), pattern(0, 4096)));
        EXPECT_FALSE(file.sync());
        heal();
    }
    drop_cache(pool());
    expect_appends_to_last();
}

TEST_P(DiskErrors, AnySyncOfAnOpenATableChangeOrACloseMayFail) {
    int errors = 0;
    for (int nth = 1;; ++nth) {
        SCOPED_TRACE("sync " + std::to_string(nth));
        std::filesystem::remove(pool());
        create();
        remount();  // The journal has nothing left to write.
        const bool was_reached = with_rejected_sync(nth, [&] {
            auto log = Log::open(pool());
            const bool has_added = log && log->add_stream("t", Writers::one);
            errors += log && log->close() && has_added ? 0 : 1;
        });
        if (!was_reached) break;
        // XFS stops when a write of its own log fails.
        if (GetParam() == "xfs" && !os::File::open(pool())) remount();
        expect_appends_to_last("t");
    }
    EXPECT_GE(errors, 6);
}

TEST_P(DiskErrors, AFailedTableChangeFailsThePool) {
    create();
    Log log = must(Log::open(pool()));
    reject_writes();
    EXPECT_EQ(code_of(log.add_stream("t", Writers::one)), Errc::io);
    heal();
    EXPECT_EQ(code_of(log.add_stream("t", Writers::one)), Errc::failed);
    EXPECT_FALSE(log.close());
}

TEST_P(DiskErrors, CloseAndOpenReturnErrorsWhileTheDeviceFails) {
    create();
    {
        Log log = must(Log::open(pool()));
        Stream stream = must(log.stream("s"));
        must(stream.append(pattern(10, kRecordBytes)));
        reject_writes();
        EXPECT_EQ(code_of(stream.append(pattern(11, kRecordBytes))), Errc::io);
        EXPECT_FALSE(log.close());
    }
    for (int attempt = 0; attempt < 3; ++attempt) EXPECT_EQ(code_of(Log::open(pool())), Errc::io);
    remount();
    expect_appends_to_last();
}

// A file system shuts down when it cannot write its journal. Each store that faults then fails.
TEST_P(DiskErrors, EachCallReturnsAnErrorAfterTheFileSystemHasShutDown) {
    using Call = std::function<bool(Log&, Stream&)>;
    const std::vector<Call> calls = {
        [](Log&, Stream& stream) { return stream.append(pattern(0, 100)).has_value(); },
        [](Log&, Stream& stream) {
            const auto lsn = stream.append(pattern(0, 100), lazy());
            return lsn && stream.force(*lsn);
        },
        [](Log&, Stream& stream) { return stream.append(pattern(0, 300'000)).has_value(); },
        [](Log& log, Stream&) {
            return log.release(log.services()[0].service, Lsn{64}).has_value();
        },
        [](Log& log, Stream&) { return log.add_service("s", "other").has_value(); },
        [](Log& log, Stream&) { return log.grow(2 * kPoolBytes).has_value(); },
        [](Log& log, Stream&) { return log.close().has_value(); }};
    create();
    must(must(Log::open(pool())).add_service("s", "service"));
    for (const Call& call : calls) {
        {
            Log log = must(Log::open(pool()));
            Stream stream = must(log.stream("s"));
            must(stream.append(pattern(10, kRecordBytes)));
            must(must(os::File::open(pool())).sync());
            shut_down_file_system_of(pool());
            EXPECT_FALSE(call(log, stream)) << &call - calls.data();
        }
        EXPECT_FALSE(Log::open(pool()));
        remount();
    }
    expect_appends_to_last();
}

TEST_P(DiskErrors, CallsReturnAfterTheKernelHasReclaimedTheirPages) {
    using Call = std::function<bool(Log&, Stream&)>;
    const std::vector<Call> calls = {
        [](Log& log, Stream&) { return log.close().has_value(); },
        [](Log& log, Stream&) { return log.add_stream("t", Writers::one).has_value(); },
        [](Log& log, Stream&) {
            return log.release(log.services()[0].service, Lsn{64}).has_value();
        }};
    create();
    must(must(Log::open(pool())).add_service("s", "service"));
    for (const Call& call : calls) {
        {
            Log log = must(Log::open(pool()));
            Stream stream = must(log.stream("s"));
            must(stream.append(pattern(10, kRecordBytes)));
            reclaim_pages();
            reject_writes();
            EXPECT_FALSE(call(log, stream)) << &call - calls.data();
        }
        remount();
    }
    expect_appends_to_last();
}

TEST_P(DiskErrors, AnOpenReturnsAnErrorIfTheDeviceStopsAfterAnySync) {
    create();
    int errors = 0;
    for (int nth = 1, syncs = 1; syncs >= nth - 1; ++nth) {
        SCOPED_TRACE("sync " + std::to_string(nth));
        must(must(Log::open(pool())).close());
        syncs = 0;
        after_sync = [&] {
            if (++syncs == nth) reject_writes();
        };
        if (const auto log = Log::open(pool()); !log) {
            ++errors;
            EXPECT_TRUE(contains(log.error().message, "repair")) << log.error().message;
        }
        after_sync = nullptr;
        remount();
    }
    EXPECT_GE(errors, 5);
    expect_appends_to_last();
}

TEST_P(DiskErrors, ACopyReturnsAnErrorIfItsFileSystemShutsDown) {
    const std::filesystem::path memory = "/dev/shm/cinnabar-test." + std::to_string(::getpid());
    create();
    std::filesystem::copy_file(pool(), memory);
    CopyOptions options;
    options.runner = [&](const BulkJob& job) {
        if (job.name.starts_with("copying")) shut_down_file_system_of(pool());
        for (size_t item = 0; item < job.items; ++item) {
            job.prepare(item);
            if (!job.finish(item)) return;
        }
    };
    EXPECT_EQ(code_of(copy_pool(memory, path() / "new", options)), Errc::io);
    std::filesystem::remove(memory);
}

TEST_P(DiskErrors, AMirrorThatCannotBeReadIsNotCalledDestroyed) {
    const std::filesystem::path memory = "/dev/shm/cinnabar-test." + std::to_string(::getpid());
    must(Log::create(memory, {.pool_bytes = kPoolBytes, .segment_bytes = 256 << 10}));
    must(set_mirror(memory, mirror()));
    drop_cache(mirror());
    reject_writes();
    const auto log = Log::open(memory);
    EXPECT_TRUE(!log && contains(log.error().message, "repair its device"));
    remount();
    EXPECT_TRUE(Log::open(memory));
    std::filesystem::remove(memory);
}

TEST_P(DiskErrors, ADirectWriteOfReservedBlocksChangesNoByte) {
    const os::File file = must(os::File::open(pool(), O_RDWR | O_CREAT));
    const ByteRange whole{0, 3 * kMegabyte};
    must(file.resize(whole.length_bytes));
    must(file.write(kMegabyte + 10, pattern(1, 100)));  // It is only in the cache.
    const auto before = file_bytes(pool());
    must(os::write_reserved_blocks_directly(file, must(os::open_for_direct_writes(file)), whole));
    EXPECT_TRUE(
        std::ranges::none_of(os::extents_of(file, whole).value(), &os::Extent::is_unwritten));
    drop_cache(pool());
    EXPECT_TRUE(file_bytes(pool()) == before);
}

TEST_P(DiskErrors, ACreationReturnsAnErrorAndLeavesNothing) {
    create();
    fail_free_blocks();
    EXPECT_FALSE(Log::create(path() / "new", {.pool_bytes = kPoolBytes, .segment_bytes = 4096}));
    EXPECT_FALSE(copy_pool(pool(), path() / "new"));
    for (const auto& entry : std::filesystem::directory_iterator(path()))
        EXPECT_TRUE(entry.path() == pool() || entry.path().filename() == "lost+found") << entry;
}

// Each of these syncs through a descriptor that is not the one of the forces.
TEST_P(DiskErrors, NoOtherCallTakesTheErrorFromAForce) {
    const std::vector<std::function<void(Log&)>> calls = {
        [](Log&) {}, [](Log& log) { EXPECT_FALSE(log.add_stream("t", Writers::one)); },
        [](Log& log) {
            // The second size adds no segment, so the superblock stays as it is.
            for (int attempt = 0; attempt < 2; ++attempt)
                std::ignore = log.grow(log.pool_bytes() + 8192);
        }};
    for (const auto& call : calls) {
        for (const char* name : {"pool", "original"}) std::filesystem::remove(path() / name);
        create_with_unwritten_blocks();
        must(must(Log::open(pool())).grow(kPoolBytes + kMegabyte));
        Log log = must(Log::open(pool()));
        Stream stream = must(log.stream("s"));
        const Lsn last = fail_in_background(stream, pool());
        call(log);
        EXPECT_FALSE(stream.force(last));
        EXPECT_FALSE(log.close());
    }
}

TEST_P(DiskErrors, WritingBehindDoesNotTakeTheErrorFromAForce) {
    create();
    {
        Log log = must(Log::open(pool()));
        Stream stream = must(log.add_stream("large", Writers::one));
        must(must(log.stream("s")).append(pattern(0, 100)));
        int failures = 0;
        around_write_back = [&](const std::function<int()>& write) {
            if (failures == 0) reject_writes();
            failures += write() == 0 ? 0 : 1;
            heal();
        };
        EXPECT_EQ(code_of(stream.append(pattern(0, 2 * kMegabyte))), Errc::io);
        EXPECT_GT(failures, 0);
    }
    around_write_back = nullptr;
    expect_appends_to_last();
}

TEST_P(DiskErrors, AFailedWriteBehindFailsEveryLaterCall) {
    using Call = std::function<bool(Log&)>;
    const std::vector<Call> calls = {
        [](Log& log) { return log.grow(kPoolBytes + 2 * kMegabyte).has_value(); },
        [](Log& log) { return log.add_stream("t", Writers::one).has_value(); },
        [](Log& log) { return log.close().has_value(); }};
    for (const Call& call : calls) {
        std::filesystem::remove(pool());
        create();
        Log log = must(Log::open(pool()));
        must(log.grow(kPoolBytes + kMegabyte));
        Stream bulk = must(log.add_stream("bulk", Writers::one));
        must(must(log.stream("s")).append(pattern(0, 100)));
        bool has_failed = false;
        around_write_back = [&](const std::function<int()>& write) {
            reject_writes();
            has_failed |= write() != 0;
            heal();
        };
        for (int i = 0; i < 2000 && !has_failed; ++i)
            std::ignore = bulk.append(pattern(0, kRecordBytes), lazy());
        around_write_back = nullptr;
        ASSERT_TRUE(has_failed);
        EXPECT_FALSE(call(log)) << &call - calls.data();
    }
    expect_appends_to_last();
}

TEST_P(DiskErrors, ASyncReportsTheErrorThatAWriteBackHasTaken) {
    std::ofstream(pool()) << std::string(4096, 'a');
    const os::File file = must(os::File::open(pool(), O_RDWR));
    must(file.sync());
    must(file.write(0, pattern(0, 4096)));
    reject_writes();
    EXPECT_EQ(code_of(file.syncs()->write_back({0, 4096})), Errc::io);
    heal();
    for (int attempt = 0; attempt < 2; ++attempt) EXPECT_EQ(code_of(file.sync()), Errc::io);
    EXPECT_EQ(code_of(file.write_through(0, pattern(1, 8))), Errc::io);
}

TEST_P(DiskErrors, ALazyAppendWithinASegmentWaitsForNoWrite) {
    must(Log::create(pool(), {.pool_bytes = 48 * kMegabyte, .segment_bytes = 8 * kMegabyte}));
    Log log = must(Log::open(pool()));
    Stream events = must(log.add_stream("events", Writers::one));
    must(must(log.add_stream("audit", Writers::one)).append(pattern(0, 100)));
    must(events.append(pattern(0, 2 * kMegabyte + 1)));  // It sets the feature bit of runs.
    int waits = 0;
    before_sync = [&] { ++waits; };
    around_write_back = [&](const std::function<int()>& write) { waits += 1 + write(); };
    append_lazily(events, 2000);
    const Lsn last = append_lazily(events, 1, 2 * kMegabyte + 1);
    EXPECT_EQ(waits, 0);
    before_sync = nullptr;
    must(events.force(last));
    EXPECT_GT(waits, 4);  // The force has written the backlog in steps, outside of group commit.
}

TEST_P(DiskErrors, AnAppendAfterAnotherWriteBackAndAShutdownReturnsAnError) {
    create();
    Log log = must(Log::open(pool()));
    Stream stream = must(log.stream("s"));
    must(stream.force(append_lazily(stream, 5, 100)));
    append_lazily(stream, 2, 100);
    write_back(pool());
    shut_down();
    const auto lsn = stream.append(pattern(0, 100), lazy());
    EXPECT_FALSE(lsn && stream.force(*lsn));
}

TEST_P(DiskErrors, ReadersGetErrorsForPagesThatHaveLeftTheMemory) {
    create();
    Log log = must(Log::open(pool()));
    Stream stream = must(log.stream("s"));
    OpenOptions reading;
    reading.read_only = true;
    Log live = must(Log::open(pool(), reading));
    std::array readers = {must(stream.read()), must(must(live.stream("s")).read())};
    for (Reader& reader : readers) must(reader.next());
    const Lsn last = append_lazily(stream, 1000);
    must(stream.force(last));
    reclaim_pages();
    shut_down();
    reject_writes();
    std::this_thread::sleep_for(milliseconds(30));  // The readers' last probes expire.
    for (Reader& reader : readers) EXPECT_FALSE(reader.next());
    EXPECT_FALSE(stream.read(last));
    EXPECT_EQ(code_of(must(live.stream("s")).read(last)), Errc::io);
}

TEST_P(DiskErrors, WhatARestartBesideAReaderHasRecoveredIsOnTheDevice) {
    must(Log::create(pool(), {.pool_bytes = 24 * kMegabyte, .segment_bytes = 256 << 10}));
    {
        Log log = must(Log::open(pool()));
        Stream stream = must(log.add_stream("s", Writers::one));
        append_patterns(stream, 0, 10, kRecordBytes);
        must(stream.force(append_lazily(stream, 160, 60'000)));  // It passes the first 8 MiB.
        must(stream.force(append_lazily(stream, 1, 60'000)));
        while (stream.append(pattern(0, 100))->value % (256 << 10) > (64 << 10)) continue;
        const Lsn last = append_lazily(stream, 20);
        map_as_a_reader(pool());
        reject_writes();
        EXPECT_FALSE(stream.force(last));
        heal();
    }
    // This opens the pool without recovery, which must not make the next open trust the cache.
    must(must(pool::Pool::open(pool(), {})).close());
    expect_appends_to_last();
}

// A reader may have mapped any pages of either file, and no others.
TEST_P(DiskErrors, ARestartNoticesFailedPagesThatAloneAreMapped) {
    for (const std::filesystem::path& failing : {pool(), mirror()}) {
        for (const auto& file : {pool(), mirror()}) std::filesystem::remove(file);
        create();
        must(set_mirror(pool(), mirror()));
        Lsn last;
        {
            Log log = must(Log::open(pool()));
            Stream stream = must(log.stream("s"));
            const uint64_t tail = offset_in_file(pool(), pattern(9, kRecordBytes));
            last = append_lazily(stream, 40);
            write_back(failing == pool() ? mirror() : pool());
            const os::File file = must(os::File::open(failing));
            reader_ = must(os::Mapping::map(file, os::Mapping::Access::read_random, file.size()));
            EXPECT_TRUE(os::find_unreadable(reader_->base() + tail, 64 << 10).empty());
            reject_writes();
            write_back(failing);
            heal();
            EXPECT_FALSE(stream.force(last));
        }
        must(must(Log::open(pool())).close());
        reader_.reset();
        remount();
        std::filesystem::remove(failing == pool() ? mirror() : pool());
        OpenOptions reading;
        reading.read_only = true;
        Log alone = must(Log::open(failing, reading));
        EXPECT_EQ(read_all(must(alone.stream("s"))).back().lsn, last) << failing;
    }
}

// The durable LSNs of an emulated run say nothing about the device.
TEST_P(DiskErrors, ARestartAfterAnEmulatedRunRewritesOldSegmentsToo) {
    must(Log::create(pool(), {.pool_bytes = 40 * kMegabyte}));
    remount();  // The faults of the next run read ahead, into large folios.
    Lsn last;
    {
        OpenOptions emulated;
        emulated.emulate = Emulate::cache_line;
        Log log = must(Log::open(pool(), emulated));
        Stream stream = must(log.add_stream("s", Writers::one));
        last = append_patterns(stream, 0, 2500, 8000).back();
    }
    map_as_a_reader(pool());
    reject_writes();
    write_back(pool());
    heal();
    must(must(Log::open(pool())).close());
    reader_.reset();
    remount();
    Log log = must(Log::open(pool()));
    EXPECT_EQ(read_all(must(log.stream("s"))).back().lsn, last);
}

// A large folio of a copy covers written and reserved blocks, and a direct write drops all of it.
TEST_P(DiskErrors, ARestartKeepsAllFailedPagesOverReservedBlocks) {
    must(Log::create(path() / "original", {.pool_bytes = 40 * kMegabyte}));
    must(must(Log::open(path() / "original")).add_stream("s", Writers::one));
    must(copy_pool(path() / "original", pool()));
    remount();
    fail_unwritten_blocks(pool());
    std::vector<Lsn> lsns;
    {
        OpenOptions emulated;
        emulated.emulate = Emulate::cache_line;
        Log log = must(Log::open(pool(), emulated));
        Stream stream = must(log.stream("s"));
        lsns = append_patterns(stream, 0, 2500, 8000);
    }
    map_as_a_reader(pool());
    write_back(pool());
    heal();
    must(must(Log::open(pool())).close());
    reader_.reset();
    remount();
    Log log = must(Log::open(pool()));
    EXPECT_TRUE(lsns_in(read_all(must(log.stream("s")))) == lsns);
    EXPECT_TRUE(must(log.check()).empty());
}

TEST_P(DiskErrors, ARestartReadsAndWritesLittleAlsoBesideAReader) {
    const auto counted = [](const char* wanted) {
        std::ifstream counters("/proc/thread-self/io");
        uint64_t bytes = 0;
        for (std::string name; counters >> name >> bytes && name != wanted;) continue;
        return bytes;
    };
    must(Log::create(pool(), {.pool_bytes = 96 * kMegabyte}));
    for (const bool has_reader : {false, true}) {
        must(pool::clear_clean_mark(must(os::File::open(pool(), O_RDWR))));
        if (has_reader) map_as_a_reader(pool());
        const uint64_t read = counted("read_bytes:"), written = counted("write_bytes:");
        must(must(Log::open(pool())).close());
        EXPECT_LT(counted("read_bytes:") - read, 24 * kMegabyte);
        EXPECT_LT(counted("write_bytes:") - written, 8 * kMegabyte);
    }
}

TEST_P(DiskErrors, ACloseReportsAnErrorThatNoForceHasSeen) {
    create();
    Log log = must(Log::open(pool()));
    const os::File other = must(os::File::open(pool(), O_RDWR));
    must(other.write(kPoolBytes - 4096, std::vector<std::byte>(4096)));
    reject_writes();
    EXPECT_FALSE(other.sync());
    heal();
    EXPECT_FALSE(log.close());
}

TEST_P(DiskErrors, LazyAppendsDoNotWaitForTheMirror) {
    create();
    must(set_mirror(pool(), mirror()));
    Log log = must(Log::open(pool()));
    Stream stream = must(log.stream("s"));
    fail_blocks(mirror(), (offset_in_file(pool(), pattern(9, kRecordBytes)) / 4096 + 2) * 4096);
    const Lsn last = append_lazily(stream, 28, 8000);
    const auto forced = stream.force(last);
    ASSERT_FALSE(forced);
    EXPECT_TRUE(contains(forced.error().message, "mirror")) << forced.error().message;
}

// An emulated run does not make its pages durable, so its close is not a clean one.
TEST_P(DiskErrors, OnlyAnOpenAfterACleanCloseKeepsTheCache) {
    create();
    const auto bytes_read_by_open = [&] {
        file_bytes(pool());
        rusage before = {}, after = {};
        ::getrusage(RUSAGE_SELF, &before);
        const Log log = must(Log::open(pool()));
        ::getrusage(RUSAGE_SELF, &after);
        return static_cast<uint64_t>(after.ru_inblock - before.ru_inblock) * 512;
    };
    // Each open reads libpmemobj's 3 MiB of logs.
    EXPECT_LT(bytes_read_by_open(), 2 * kMegabyte);
    OpenOptions emulated;
    emulated.emulate = Emulate::cache_line;
    must(must(Log::open(pool(), emulated)).close());
    EXPECT_GE(bytes_read_by_open(), 3 * kMegabyte);
}

TEST_P(DiskErrors, WhereLibpmemobjWritesItselfAnAbortSaysWhy) {
    refuses_memory_files = true;
    create();
    EXPECT_EXIT(
        {
            Log log = must(Log::open(pool()));
            reject_writes();
            std::ignore = log.add_stream("t", Writers::one);
        },
        testing::KilledBySignal(SIGABRT), "libpmemobj is ending the process.*/pool");
    EXPECT_EQ(code_of(Log::open(pool())), Errc::io);
    remount();
    expect_appends_to_last();
}

class SharedBlocks : public DiskErrors {
  protected:
    uint64_t disk_bytes() const override { return 320 * kMegabyte; }

    void make_snapshot() const {
        const os::File copy = must(os::File::open(path() / "snapshot", O_WRONLY | O_CREAT));
        constexpr unsigned long kCloneRequest = _IOW(0x94, 9, int);
        ASSERT_EQ(
            ::ioctl(copy.descriptor(), kCloneRequest, must(os::File::open(pool())).descriptor()),
            0);
        must(copy.sync());
    }
};
INSTANTIATE_TEST_SUITE_P(Log, SharedBlocks, testing::Values("btrfs", "xfs"), name_of_file_system);

TEST_P(SharedBlocks, APoolThatASnapshotSharesOpensAndAFullDiskGivesAnError) {
    must(Log::create(pool(), {.pool_bytes = 150 * kMegabyte}));
    must(must(Log::open(pool())).add_stream("s", Writers::one));
    make_snapshot();
    Log log = must(Log::open(pool()));
    Stream stream = must(log.stream("s"));
    const Lsn kept = append_lazily(stream, 5, 200);
    must(stream.force(kept));
    append_lazily(stream, 2, 200);
    fill_with(path() / "filler");
    write_back(pool());
    Result<Lsn> last;
    for (int i = 0; i < 400'000 && last; ++i) last = stream.append(pattern(0, 200), lazy());
    EXPECT_EQ(code_of(last), Errc::io);
    std::ignore = log.close();
    std::filesystem::remove(path() / "filler");
    os::sync_file_system(must(os::File::open(path())).descriptor());
    log = must(Log::open(pool()));
    EXPECT_EQ(read_all(must(log.stream("s"))).at(4).lsn, kept);
}

}  // namespace
}  // namespace cinnabar::log_test

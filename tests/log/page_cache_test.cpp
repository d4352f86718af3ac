// A small force on a disk writes only the pages that it touched, whatever used the file before.
// The kernel's own count of the bytes that this thread dirtied is the measure.
#include <fcntl.h>
#include <linux/futex.h>
#include <linux/magic.h>
#include <sys/mman.h>
#include <sys/statfs.h>
#include <sys/syscall.h>
#include <sys/wait.h>

#include "base/shared_word.hpp"
#include "base/system_page.hpp"
#include "cinnabar/mirror.hpp"
#include "fixture.hpp"
#include "os/file.hpp"
#include "os/mapping.hpp"
#include "pool/pmemobj/metadata.hpp"

namespace cinnabar::log_test {
namespace {

uint64_t io_counter(std::string_view name, const std::string& whose = "thread-self") {
    std::ifstream file("/proc/" + whose + "/io");
    std::string key;
    for (uint64_t value = 0; file >> key >> value;)
        if (key == name) return value;
    return 0;
}

class DiskWrites : public LogTest {
  protected:
    // Fills the first segments, so that the file has written blocks, and leaves a stream "s".
    void fill(uint64_t segment_bytes) {
        create(segment_bytes, 64 * kMegabyte);
        Log log = open();
        Stream stream = must(log.add_stream("s", Writers::one));
        for (uint64_t i = 0; i < 100; ++i) must(stream.append(pattern(i, 30'000), lazy()));
    }

    // Reads the file as a backup program does, which leaves large folios in the page cache.
    void read_from_the_disk() {
        const int file = ::open(path_.c_str(), O_RDONLY | O_CLOEXEC);
        ::fdatasync(file);
        ::posix_fadvise(file, 0, 0, POSIX_FADV_DONTNEED);
        std::vector<char> buffer(kMegabyte);
        while (::read(file, buffer.data(), buffer.size()) > 0) continue;
        ::close(file);
    }

    // Each force touches two pages at most.
    static void expect_small_forces(Stream& stream) {
        const auto page = static_cast<uint64_t>(::sysconf(_SC_PAGESIZE));
        constexpr uint64_t kForces = 20;
        const uint64_t before = io_counter("write_bytes:");
        for (uint64_t i = 0; i < kForces; ++i) must(stream.append(pattern(i, 256)));
        const uint64_t dirtied = io_counter("write_bytes:") - before;
        if (dirtied == 0) GTEST_SKIP() << "this file system or kernel counts no written bytes";
        EXPECT_LE(dirtied, kForces * 2 * page);
    }
};
INSTANTIATE_TEST_SUITE_P(Log, DiskWrites, ::testing::Values(kRealDisk), medium_name);

TEST_P(DiskWrites, AreSmallAfterTheFileWasRead) {
    fill(kMegabyte);
    read_from_the_disk();
    Log log = open();
    Stream stream = must(log.stream("s"));
    expect_small_forces(stream);
    read_from_the_disk();
    expect_small_forces(stream);
}

TEST_P(DiskWrites, OfABusyLoneWriterFindTheirPagesUnmappedAndLeaveThemMapped) {
    create(4 * kMegabyte, 24 * kMegabyte);
    Log log = open();
    Stream stream = must(log.add_stream("s", Writers::one));
    const auto record = pattern(0, 3000);
    const Lsn first = must(stream.append(record));
    const std::byte* const base = must(must(stream.read()).next())->payload.data() - first.value;
    const auto is_mapped = [&](Lsn lsn) {
        const auto page = reinterpret_cast<uintptr_t>(base + lsn.value) / system_page_bytes();
        uint64_t entry = 0;
        must(must(os::File::open("/proc/self/pagemap"))
                 .read(page * sizeof entry, std::as_writable_bytes(std::span(&entry, 1))));
        return entry >> 63 != 0;
    };
    // A writer on a loaded machine may take a while to count as busy.
    Lsn unmapped = first;
    while (is_mapped(unmapped) && unmapped.value < 3 * kMegabyte)
        unmapped = must(stream.append(record));
    ASSERT_FALSE(is_mapped(unmapped));
    for (int i = 0; i < 100; ++i) must(stream.append(record));
    EXPECT_TRUE(is_mapped(unmapped));
}

TEST_P(DiskWrites, AreSmallInAProcessThatLocksItsMemory) {
    for (const int flags : {MCL_FUTURE, MCL_CURRENT}) {
        expect_ends_well([&] {
            std::filesystem::remove(path_);
            fill(kMegabyte);
            read_from_the_disk();
            if (flags == MCL_FUTURE && ::geteuid() == 0) ::mlockall(flags);
            Log log = open();
            Stream stream = must(log.stream("s"));
            if (flags == MCL_CURRENT && ::geteuid() == 0) ::mlockall(flags);
            for (uint64_t i = 0; i < 200; ++i) must(stream.append(pattern(i, 3000)));
            expect_small_forces(stream);
        });
    }
}

TEST_P(DiskWrites, ARestartReadsAPageOfEachFurtherSegment) {
    std::vector<uint64_t> read;
    for (const uint64_t segments : {16U, 160U}) {
        std::filesystem::remove(path_);
        create(256 << 10, 8 * kMegabyte + segments * (256 << 10));
        {
            Log log = open();
            Stream stream = must(log.add_stream("s", Writers::one));
            const auto record = pattern(0, 65'000);
            for (uint64_t i = 0; i < 4 * segments; ++i) must(stream.append(record, lazy()));
        }
        ::posix_fadvise(must(os::File::open(path_)).descriptor(), 0, 0, POSIX_FADV_DONTNEED);
        const uint64_t before = io_counter("read_bytes:", "self");
        const Log log = open();
        read.push_back(io_counter("read_bytes:", "self") - before);
    }
    EXPECT_LE(read[1], read[0] + 144 * static_cast<uint64_t>(::getpagesize()) + 4 * kMegabyte);
}

TEST_P(DiskWrites, AreSmallInACopyThatWasNeverSynced) {
    fill(kMegabyte);
    const std::vector<std::byte> bytes = file_bytes(path_);
    std::ofstream(folder_ / "copy", std::ios::binary)
        .write(reinterpret_cast<const char*>(bytes.data()),
               static_cast<std::streamsize>(bytes.size()));
    Log log = open_at(folder_ / "copy");
    Stream stream = must(log.stream("s"));
    expect_small_forces(stream);
}

// The stream moves on, far into one segment and into segments that are no spares.
TEST_P(DiskWrites, AreSmallFarFromWhereTheLogWasOpened) {
    fill(8 * kMegabyte);
    read_from_the_disk();
    OpenOptions without_spares = options();
    without_spares.spare_segments = 0;
    Log log = open(without_spares);
    Stream stream = must(log.stream("s"));
    for (int stretch = 0; stretch < 3; ++stretch) {
        for (uint64_t i = 0; i < 40; ++i) must(stream.append(pattern(i, 100'000)));
        // This one is written by a system call, but the kernel counts its whole folio.
        must(stream.append(pattern(0, 256)));
        expect_small_forces(stream);
    }
    EXPECT_EQ(read_all(stream).size(), 100U + 3 * 61);
}

TEST_P(DiskWrites, OfWholePagesAreSmallAfterALapOfLargeRecords) {
    create(kMegabyte, 12 * kMegabyte);
    Log log = open();
    Stream stream = must(log.add_stream("s", Writers::one));
    const ServiceId service = must(log.add_service("s", "service"));
    uint64_t before = 0, appended = 0;
    for (const size_t bytes : {12'000U, 200'000U, 12'000U}) {
        const auto record = pattern(0, bytes);
        before = io_counter("write_bytes:");
        for (appended = 0; stream.append(record);) appended += bytes;
        must(log.release(service, stream.durable()));
    }
    EXPECT_LT(io_counter("write_bytes:") - before, 3 * appended);
}

TEST_P(DiskWrites, OfWholePagesReadNoneAndABatchTakesOneCall) {
    create(kMegabyte, 24 * kMegabyte);
    Log log = open();
    Stream stream = must(log.add_stream("s", Writers::one));
    for (uint64_t i = 0; i < 100; ++i) must(stream.append(pattern(i, 20'000)));
    const uint64_t read = io_counter("read_bytes:");
    for (uint64_t i = 0; i < 200; ++i) {
        must(stream.append(pattern(i, 20'000), lazy()));
        must(stream.append(pattern(i, 1000)));
    }
    EXPECT_LT(io_counter("read_bytes:") - read, kMegabyte);

    const auto record = pattern(0, 4096);
    const uint64_t calls = io_counter("syscw:");
    for (const size_t count : {30U, 300U})
        must(stream.append_batch(std::vector<Bytes>(count, record), {.atomic = true}));
    EXPECT_LT(io_counter("syscw:") - calls, 30U);
    EXPECT_EQ(read_all(stream).size(), 830U);
}

// The reader's own polling would hide a missing wake-up, so this sleeps on the word itself.
TEST_P(DiskWrites, AfterAPauseWakeAReaderOfTheFile) {
    create(kMegabyte, 16 * kMegabyte);
    Log log = open();
    Stream stream = must(log.add_stream("s", Writers::one));
    const os::File file = must(os::File::open(path_));
    const auto mapping =
        must(os::Mapping::map(file, os::Mapping::Access::read_random, file.size()));
    const uint64_t& word =
        reinterpret_cast<format::Catalogue*>(mapping->base() + pool::stated_catalogue_offset(file))
            ->stream_line(0)
            .announced;
    const std::jthread writer([&](const std::stop_token& stop) {
        for (; !stop.stop_requested(); std::this_thread::sleep_for(milliseconds(5)))
            must(stream.append(pattern(0, 100)));
    });
    const timespec limit{30, 0};
    while (::syscall(SYS_futex, &word, FUTEX_WAIT, static_cast<uint32_t>(load_shared(word)), &limit,
                     nullptr, 0) != 0)
        ASSERT_NE(errno, ETIMEDOUT);
}

// The sync that would have to write the backlog holds up the other stream.
TEST_P(DiskWrites, OfABacklogDoNotWaitForASync) {
    create(kMegabyte, 48 * kMegabyte);
    must(set_mirror(path_, folder_ / "mirror"));
    Log log = open();
    Stream stream = must(log.add_stream("s", Writers::many));
    must(must(log.add_stream("other", Writers::many)).append(pattern(0, 100)));
    const auto expect_few_dirty_pages = [&] {
        constexpr long kCachestat = 451;
        for (const auto& path : {path_, folder_ / "mirror"}) {
            std::array<uint64_t, 5> whole_file = {}, pages = {};
            if (::syscall(kCachestat, must(os::File::open(path)).descriptor(), &whole_file, &pages,
                          0) != 0 ||
                log.medium().file_system == "tmpfs")
                GTEST_SKIP() << "this file system or kernel counts no dirty pages";
            // The kernel counts whole folios, of up to 2 MiB.
            EXPECT_LT((pages[1] + pages[2]) * static_cast<uint64_t>(::getpagesize()), 8 * kMegabyte)
                << path;
        }
    };
    const auto piece = pattern(0, 100'000);
    for (const bool is_abandoned : {true, false}) {
        RecordWriter record = must(stream.begin_record(lazy()));
        for (int i = 0; i < 160; ++i) must(record.write(piece));
        expect_few_dirty_pages();
        if (!is_abandoned) must(record.finish());
    }
    for (int i = 0; i < 16'000; ++i) must(stream.append(Bytes(piece).first(1000), lazy()));
    expect_few_dirty_pages();
}

// A reserved block that was never written, and is not cached, counts as a hole.
TEST_P(DiskWrites, OfANewPoolFindTheirBlocksWritten) {
    create(kMegabyte, 16 * kMegabyte);
    const int file = ::open(path_.c_str(), O_RDONLY | O_CLOEXEC);
    struct statfs place = {};
    ::fstatfs(file, &place);
    ::posix_fadvise(file, 0, 0, POSIX_FADV_DONTNEED);
    const off_t hole = ::lseek(file, 8 * kMegabyte, SEEK_HOLE);
    ::close(file);
    if (place.f_type != EXT4_SUPER_MAGIC && place.f_type != XFS_SUPER_MAGIC)
        GTEST_SKIP() << "this is neither ext4 nor XFS";
    EXPECT_GE(static_cast<uint64_t>(hole), 14 * kMegabyte);
}

TEST_P(DiskWrites, ForSegmentHeadersNeedNoSyncOfTheirOwn) {
    create(64 << 10, 16 * kMegabyte);
    for (int run = 0; run < 2; ++run) {  // The second finds headers that it must make durable.
        Log log = open();
        if (run == 0) must(log.add_stream("s", Writers::one));
        Stream stream = must(log.stream("s"));
        const ServiceId service =
            run == 0 ? must(log.add_service("s", "service")) : log.services().front().service;
        const uint64_t before = stream.counters().maintenance_fences;
        const uint64_t first_segment = stream.published().value / (64 << 10);
        uint64_t most = 0;
        for (uint64_t i = 0; i < 800; ++i) {
            const uint64_t earlier = stream.counters().maintenance_fences;
            must(stream.append(pattern(i, 2000)));
            most = std::max(most, stream.counters().maintenance_fences - earlier);
        }
        EXPECT_EQ(most, 1U);
        // Each segment has a sync for its link. The second run also wraps around the pool's end.
        const uint64_t links = stream.published().value / (64 << 10) - first_segment;
        EXPECT_LE(stream.counters().maintenance_fences - before, links + (run == 0 ? 1 : 8));
        while (stream.append(pattern(0, 10'000), lazy())) continue;
        must(stream.force(Lsn{stream.published().value - 64}));
        must(log.release(service, stream.durable()));
    }
}

// libpmemobj does not map a partial page at the end of the file, so the program may own the memory
// after the mapping. Neither the page cache's preparation nor a fork may touch it.
TEST_P(DiskWrites, LeaveTheMemoryAfterAPaddedFileAlone) {
    constexpr uint64_t kBytes = 9 * kMegabyte;
    create(64 << 10, kBytes);
    std::filesystem::resize_file(path_, kBytes + 100);
    Log log = open();
    Stream stream = must(log.add_stream("s", Writers::one));
    const auto first = pattern(0, 10'000);
    must(stream.append(first));
    const std::byte* stored = must(must(stream.read()).next())->payload.data();
    auto* const after = const_cast<std::byte*>(stored - offset_in_file(path_, first) + kBytes);
    void* const page = ::mmap(after, 1, PROT_READ | PROT_WRITE,
                              MAP_PRIVATE | MAP_ANONYMOUS | MAP_FIXED_NOREPLACE, -1, 0);
    if (page != after) GTEST_SKIP() << "the memory after the pool is in use";
    *after = std::byte{42};
    while (stream.append(first)) continue;
    EXPECT_EQ(*after, std::byte{42});
    const pid_t child = ::fork();
    if (child == 0) ::_exit(*after == std::byte{42} ? 0 : 1);
    int status = -1;
    ::waitpid(child, &status, 0);
    EXPECT_EQ(status, 0);
    ::munmap(page, 1);
}

}  // namespace
}  // namespace cinnabar::log_test

// Growing a pool, on request and by itself.
#include <sys/resource.h>

#include <thread>

#include "cinnabar/copy.hpp"
#include "log/fixture.hpp"
#include "log/msync.hpp"
#include "pool/file/growth.hpp"
#include "pool/pmemobj/layout.hpp"
#include "pool/pmemobj/metadata.hpp"

namespace cinnabar::log_test {
namespace {

class Growing : public LogTest {
  protected:
    static constexpr uint64_t kSegment = 256 << 10;

    // Returns the number of records that it appended.
    static uint64_t fill(Stream& stream) {
        const auto record = pattern(0, 50'000);
        uint64_t count = 0;
        while (stream.append(record, lazy())) ++count;
        return count;
    }
    size_t records_in(const std::filesystem::path& path) {
        Log log = open_at(path);
        EXPECT_TRUE(must(log.check()).empty());
        return read_all(must(log.stream("s"))).size();
    }
};
INSTANTIATE_TEST_SUITE_P(Log, Growing, kBoth, medium_name);

// Release 0.5.0 could take the later steps of a growth although an earlier write had failed.
TEST_P(Growing, APoolOpensWhicheverWritesOfAGrowthWereLost) {
    const auto head_of = [](const std::filesystem::path& path) {
        std::vector<std::byte> head(kPoolBytes);
        must(must(os::File::open(path)).read(0, head));
        return head;
    };
    create(kSegment);
    Log log = open();
    {
        Stream stream = must(log.add_stream("s", Writers::one));
        append_patterns(stream, 0, 10, 1000);
    }
    must(log.grow(9 * kMegabyte));
    const std::vector<std::byte> before = head_of(path_);
    must(log.grow(12 * kMegabyte));
    must(log.close());
    const uint64_t catalogue = pool::stated_catalogue_offset(must(os::File::open(path_)));
    const std::array<ByteRange, 4> writes = {
        pool::heap_size_range(),
        {pool::kFirstZoneOffset, sizeof(pool::ZoneHeader)},
        {pool::kFirstZoneOffset + sizeof(pool::ZoneHeader), 1024},
        {catalogue, sizeof(format::Superblock)}};
    const std::vector<std::byte> after = head_of(path_);
    for (unsigned lost = 1; lost < 1U << writes.size(); ++lost) {
        SCOPED_TRACE(lost);
        const std::filesystem::path copy = folder_ / "copy";
        std::filesystem::copy_file(path_, copy, std::filesystem::copy_options::overwrite_existing);
        const os::File file = must(os::File::open(copy, O_RDWR));
        for (size_t i = 0; i < writes.size(); ++i)
            if (const auto [offset, bytes] = writes[i]; (lost >> i & 1U) != 0)
                must(file.write(offset, Bytes(before).subspan(offset, bytes)));
        Log reading = must(Log::open(copy, read_only()));
        EXPECT_EQ(read_all(must(reading.stream("s"))).size(), 10U);
        must(open_at(copy).grow(12 * kMegabyte));
        EXPECT_EQ(records_in(copy), 10U);
        const std::vector<std::byte> repaired = head_of(copy);
        for (const auto& [offset, bytes] : std::span(writes).first(3))
            EXPECT_TRUE(std::ranges::equal(Bytes(repaired).subspan(offset, bytes),
                                           Bytes(after).subspan(offset, bytes)));
    }
}

TEST_P(Growing, AFullPoolGoesOnAfterEachGrowth) {
    create(kSegment);
    uint64_t records = 0;
    for (const uint64_t megabytes : {9, 20}) {
        Log log = open();
        Stream stream =
            must(log.streams().empty() ? log.add_stream("s", Writers::one) : log.stream("s"));
        records += fill(stream);
        Log beside = open(read_only());
        const Stream followed = must(beside.stream("s"));
        for (const uint64_t bytes : {megabytes * kMegabyte, (megabytes + 1) * kMegabyte,
                                     2 * megabytes * kMegabyte + 8192}) {
            const uint64_t added = (bytes - log.pool_bytes()) / kSegment;
            must(log.grow(bytes));
            EXPECT_EQ(std::filesystem::file_size(path_), bytes);
            EXPECT_GE(log.segments_free(), added);
            records += fill(stream);
        }
        must(stream.force(Lsn{stream.appended().value - 1}));
        EXPECT_EQ(read_all(followed).size(), records);
        EXPECT_TRUE(must(log.check()).empty());
        must(log.add_service("s", "service " + std::to_string(megabytes)));
        EXPECT_EQ(records_in(as_killed(log)), records);
    }
    must(salvage_pool(path_, folder_ / "saved"));
    EXPECT_EQ(records_in(folder_ / "saved"), records);
}

TEST_P(Growing, ARefusedGrowthChangesNothing) {
    create(kSegment);
    Log log = open();
    EXPECT_EQ(code_of(log.grow(kPoolBytes - 4096)), Errc::invalid_argument);
    EXPECT_EQ(code_of(log.grow(uint64_t{256} << 30)), Errc::invalid_argument);
    must(log.grow(kPoolBytes));
    rlimit before = {};
    ASSERT_EQ(::getrlimit(RLIMIT_FSIZE, &before), 0);
    const rlimit low{2 * kPoolBytes, before.rlim_max};
    ASSERT_EQ(::setrlimit(RLIMIT_FSIZE, &low), 0);
    EXPECT_EQ(code_of(log.grow(3 * kPoolBytes)), Errc::disk_full);
    ASSERT_EQ(::setrlimit(RLIMIT_FSIZE, &before), 0);
    EXPECT_EQ(code_of(open(read_only()).grow(2 * kPoolBytes)), Errc::read_only);
    EXPECT_EQ(features_of(path_), 0u);
    EXPECT_EQ(std::filesystem::file_size(path_), kPoolBytes);
    EXPECT_EQ(code_of(Log::create(folder_ / "new", {.max_pool_bytes = kMegabyte})),
              Errc::invalid_argument);
}

TEST_P(Growing, ByItselfUpToTheMaximum) {
    constexpr uint64_t kMax = 40 * kMegabyte;
    must(Log::create(
        path_, {.pool_bytes = kPoolBytes, .segment_bytes = kSegment, .max_pool_bytes = kMax}));
    EXPECT_EQ(features_of(path_), 0u);
    Log log = open();
    Stream stream = must(log.add_stream("s", Writers::many));
    EXPECT_EQ(code_of(stream.append(std::vector<std::byte>(kMax))), Errc::full);
    EXPECT_EQ(log.pool_bytes(), kPoolBytes);
    must(copy_pool(path_, folder_ / "copy"));
    EXPECT_EQ(open_at(folder_ / "copy").max_pool_bytes(), kMax);
    must(stream.append(std::vector<std::byte>(12 * kMegabyte)));
    uint64_t of_other = 0;
    std::thread other([&] { of_other = fill(stream); });
    const uint64_t own = fill(stream);
    other.join();
    EXPECT_EQ(log.pool_bytes(), kMax);
    EXPECT_EQ(log.segments_free(), 0u);
    EXPECT_TRUE(contains(stream.append(pattern(0, 50'000)).error().message, "up to 40 MiB"));
    must(log.close());
    EXPECT_EQ(records_in(path_), 1 + own + of_other);
}

TEST_P(Growing, AheadOfNeed) {
    must(Log::create(path_, {.pool_bytes = 16 * kMegabyte,
                             .segment_bytes = kSegment,
                             .max_pool_bytes = 64 * kMegabyte}));
    Log log = open();
    Stream stream = must(log.add_stream("s", Writers::one));
    const uint32_t total = log.segments_total();
    while (log.segments_total() == total && log.segments_free() > 3)
        must(stream.append(pattern(0, 50'000), lazy()));
    must(log.close());  // It waits for the growth.
    EXPECT_GT(open().segments_total(), total);
}

TEST_P(Growing, ThatWasInterruptedIsTakenBackOrContinued) {
    create(kSegment);
    Log log = open();
    Stream stream = must(log.add_stream("s", Writers::one));
    append_patterns(stream, 0, 10, 1000);
    must(log.grow(9 * kMegabyte));
    const auto longer = as_killed();
    std::filesystem::resize_file(longer, 12 * kMegabyte);
    std::vector<std::filesystem::path> killed = {longer};
    before_msync = [&] { killed.push_back(as_killed()); };
    must(log.grow(12 * kMegabyte));
    before_msync = nullptr;
    for (const auto& path : killed) {
        EXPECT_TRUE(must(must(Log::open(path, read_only())).check()).empty());
        EXPECT_EQ(records_in(path), 10u);
        Log again = open_at(path);
        must(again.grow(12 * kMegabyte));
        EXPECT_EQ(again.segments_total(), log.segments_total());
        must(again.close());
    }
}

TEST(GrownExtents, LeaveOutTheHeadersOfEveryZone) {
    format::Superblock superblock;
    superblock.segment_bytes = kMegabyte;
    superblock.stream_rows = superblock.service_rows = format::kStreamRows;
    superblock.extent_count = 1;
    superblock.extents[0] = {6 * kMegabyte, 57, 0};
    for (uint64_t bytes = 100 * kMegabyte; bytes < pool::kPoolBytesMax; bytes += 7001 * kMegabyte)
        superblock = pool::with_extents_for(superblock, bytes);
    superblock = pool::with_extents_for(superblock, pool::kPoolBytesMax);
    const std::vector<ByteRange> zones = pool::data_of_zones(pool::kPoolBytesMax);
    ASSERT_EQ(superblock.extent_count, zones.size());
    for (size_t i = 0; i < zones.size(); ++i) {
        const format::Extent& extent = superblock.extents[i];
        const uint64_t end = extent.file_offset + extent.segment_count * kMegabyte;
        EXPECT_GE(extent.file_offset, zones[i].offset_bytes);
        EXPECT_LT(zones[i].offset_bytes + zones[i].length_bytes - end, kMegabyte);
    }
}

}  // namespace
}  // namespace cinnabar::log_test

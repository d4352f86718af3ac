// Sparse memory must behave as the plain bytes that it stands for.
#include "crashkit/sim/sparse_bytes.hpp"

#include <gtest/gtest.h>

#include <sys/mman.h>

#include <cerrno>
#include <random>
#include <set>
#include <vector>

#include "base/crc32c.hpp"
#include "crashkit/sim/image.hpp"
#include "os/file.hpp"

namespace cinnabar::sim {
namespace {

using Ranges = std::vector<std::pair<uint64_t, uint64_t>>;

Ranges ranges_of(const RangeSet& set) {
    return {set.begin(), set.end()};
}

SparseBytes scattered_bytes(uint64_t size, std::mt19937_64& random) {
    SparseBytes sparse(size);
    for (uint64_t left = random() % 6; left > 0; --left) {
        const uint64_t offset = random() % size;
        const std::vector bytes(std::min(size - offset, random() % 9000),
                                static_cast<std::byte>(random()));
        sparse.write(offset, bytes);
    }
    return sparse;
}

TEST(RangeSet, AgreesWithASetOfNumbers) {
    std::mt19937_64 random(1);
    RangeSet ranges;
    std::set<uint64_t> numbers;
    for (int step = 0; step < 5000; ++step) {
        const uint64_t first = random() % 60, end = first + random() % 6;
        if (random() % 4 == 0) {
            ranges.add(first, end);
            for (uint64_t number = first; number < end; ++number) numbers.insert(number);
        } else {
            ranges.remove(first);
            numbers.erase(first);
        }
        Ranges expected;
        for (const uint64_t number : numbers) {
            if (expected.empty() || expected.back().second != number)
                expected.emplace_back(number, number);
            ++expected.back().second;
        }
        ASSERT_EQ(ranges_of(ranges), expected);
        ASSERT_EQ(ranges.contains(end), numbers.contains(end));
        RangeSet part;
        for (const uint64_t number : numbers)
            if (first <= number && number < end + 9) part.add(number, number + 1);
        ASSERT_EQ(ranges_of(ranges.within(first, end + 9)), ranges_of(part));
    }
}

TEST(SparseBytes, HasTheChecksumOfAllItsBytes) {
    std::mt19937_64 random(2);
    for (int round = 0; round < 200; ++round) {
        const SparseBytes sparse = scattered_bytes(1 + random() % 300'000, random);
        const auto seed = static_cast<uint32_t>(random());
        ASSERT_EQ(sparse.view().checksum(seed), crc32c(seed, sparse.bytes().data(), sparse.size()));
    }
}

TEST(SparseBytes, HasThatChecksumBeyondFourGibibytes) {
    const std::vector<std::byte> zeros(uint64_t{1} << 20);
    constexpr uint64_t kParts = 4097;
    uint32_t expected = 1;
    for (uint64_t part = 0; part < kParts; ++part)
        expected = crc32c(expected, zeros.data(), zeros.size());
    EXPECT_EQ(SparseBytes(kParts * zeros.size()).view().checksum(1), expected);
}

TEST(SparseBytes, KeepsNothingOfItsEarlierContent) {
    std::mt19937_64 random(3);
    SparseBytes target(50'000);
    for (int round = 0; round < 500; ++round) {
        const SparseBytes source = scattered_bytes(40'000 + random() % 20'000, random);
        target.assign(source.view());
        std::vector expected(source.bytes().begin(), source.bytes().end());
        expected.resize(target.size());
        ASSERT_TRUE(std::ranges::equal(target.bytes(), expected));
        ASSERT_EQ(target.view().checksum(1), crc32c(1, expected.data(), expected.size()));
    }
}

TEST(SparseBytes, AStoreThroughAMappingIsDataAtOnce) {
    constexpr uint64_t kSize = uint64_t{1} << 30, kPage = 1 << 16;
    const os::File file = os::File::in_memory(kSize).value();
    void* at = ::mmap(nullptr, kSize, PROT_READ | PROT_WRITE, MAP_SHARED, file.descriptor(), 0);
    ASSERT_NE(at, MAP_FAILED);
    EXPECT_EQ(ranges_of(data_pages_of(file.descriptor(), kSize)), Ranges());
    static_cast<char*>(at)[kPage * format::kPageBytes] = 1;
    ASSERT_EQ(::lseek(file.descriptor(), 77, SEEK_SET), 77);
    errno = EFAULT;
    const RangeSet pages = data_pages_of(file.descriptor(), kSize);
    EXPECT_EQ(errno, EFAULT);
    EXPECT_EQ(::lseek(file.descriptor(), 0, SEEK_CUR), 77);
    EXPECT_TRUE(pages.contains(kPage));
    EXPECT_FALSE(pages.contains(0));
    ::munmap(at, kSize);
}

TEST(SparseBytes, EveryPageOfAnUnknownFileMayHoldData) {
    EXPECT_EQ(ranges_of(data_pages_of(-1, 2 * format::kPageBytes + 1)), (Ranges{{0, 3}}));
}

TEST(SparseBytes, AnImageThereForgetsTheOneBeforeAndIsHashedByItsContent) {
    constexpr uint64_t kSize = 64 * format::kPageBytes, kLastLine = kSize / kLineBytes - 1;
    SparseBytes live(kSize), memory(kSize);
    live.write(0, std::vector(8, std::byte{1}));
    Image image(memory);
    image.use_pages(&live.view().pages());
    image.begin(live.bytes(), {});
    const uint64_t plain = image.hash();
    image.put(kLastLine, {7});
    const uint64_t changed = image.hash();
    EXPECT_NE(changed, plain);
    image.begin(live.bytes(), {});
    EXPECT_TRUE(std::ranges::equal(memory.bytes(), live.bytes()));
    EXPECT_EQ(ranges_of(memory.view().pages()), (Ranges{{0, 1}}));
    EXPECT_EQ(image.hash(), plain);
    live.write(kLastLine * kLineBytes, std::vector(1, std::byte{7}));
    image.begin(live.bytes(), {});
    EXPECT_EQ(image.hash(), changed);
}

}  // namespace
}  // namespace cinnabar::sim

// Replay tokens keep the sums of release 0.5.0, which are checksums over every byte of the pool.
#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "base/crc32c.hpp"
#include "crashkit/explain/replay.hpp"
#include "crashkit/mapped/model/mapped_model.hpp"

namespace kit_test {
namespace {

namespace crash = cinnabar::crash;
using cinnabar::crc32c;

constexpr size_t kSparsePoolBytes = size_t{3} << 20;

TEST(TokenSums, TheWorkloadBeginsWithTheChecksumOfTheWholePool) {
    using Kind = crash::Event::Kind;
    crash::MappedModel model({.kind = Kind::attach, .number = kSparsePoolBytes},
                             [](const std::string&) {});
    std::string whole(kSparsePoolBytes, '\0');
    for (const uint64_t offset : {8192, 12288, 1 << 20}) {
        const std::string page(4096, static_cast<char>('a' + offset % 7));
        whole.replace(offset, page.size(), page);
        model.apply({Kind::content, "", 0, {{offset, page.size()}}, page});
    }
    model.apply({Kind::end});
    EXPECT_EQ(model.shape(), crc32c(0, whole.data(), whole.size()));
}

TEST(TokenSums, TheSumIsTheChecksumOfTheWholeImage) {
    constexpr size_t kCountAt = 8192, kJobAt = size_t{2} << 20;
    auto region = crash::Region::create(kSparsePoolBytes, cinnabar::Domain::cache_line).value();
    const crash::Test test{
        .workload =
            [&](crash::History&) {
                region.bytes()[kJobAt] = region.bytes()[kCountAt] = std::byte{1};
                region.persist(&region.bytes()[kCountAt], 1);
            },
        .recover =
            [](std::span<std::byte> image) {
                return std::string(image[kCountAt] > image[kJobAt] ? "the job is lost" : "");
            },
        .check = [](std::string_view digest,
                    const crash::History&) { return std::string(digest); }};
    const crash::Report report = crash::run(region, test).value();
    ASSERT_FALSE(report.clean());
    const std::string& token = report.violations[0].replay;
    std::vector<std::byte> whole(kSparsePoolBytes);
    whole[kCountAt] = std::byte{1};
    EXPECT_EQ(cinnabar::explain::Replay::parse(token).value().sum,
              crc32c(~uint32_t{0}, whole.data(), whole.size()));
    EXPECT_TRUE(crash::image_of(region, test, token).value() == whole);
}

}  // namespace
}  // namespace kit_test

// Which pages recovery unmaps after it has read the segments' headers.
#include <set>

#include "fixture.hpp"
#include "log/recovery/scan.hpp"
#include "pool/pool.hpp"

namespace cinnabar::log_test {
namespace {

class HeaderPagesTest : public LogTest {};
INSTANTIATE_TEST_SUITE_P(Log, HeaderPagesTest, ::testing::Values(kCacheLine), medium_name);

TEST_P(HeaderPagesTest, OnlyTheNewestSegmentOfEachStreamStaysMapped) {
    static constexpr uint64_t kSegment = 256 << 10;
    create(kSegment, 32 << 20);
    Log written = open();
    for (const char* name : {"first", "second"}) {
        Stream stream = must(written.add_stream(name, Writers::one));
        const auto record = pattern(1, 50'000);
        for (int i = 0; i < 120; ++i) must(stream.append(record));
    }
    must(written.close());

    const pool::Pool opened = must(pool::Pool::open(path_, {.emulate = Emulate::cache_line}));
    pool::Space space = opened.space();
    static std::set<const std::byte*> mapped;
    mapped = {space.segments.begin(), space.segments.end()};
    space.unmap_pages = [](const std::byte* from, uint64_t length) {
        for (uint64_t at = 0; at < length; at += kSegment) EXPECT_EQ(mapped.erase(from + at), 1u);
    };
    const auto in_turn = [](size_t count, const std::function<void(size_t)>& piece) {
        for (size_t i = 0; i < count; ++i) piece(i);
    };
    std::set<const std::byte*> newest;
    for (const log::ResolvedStream& stream : log::scan_pool(space, in_turn).streams)
        newest.insert(space.segments[stream.segments.back().segment]);
    EXPECT_EQ(newest.size(), 2u);
    EXPECT_EQ(mapped, newest);
}

}  // namespace
}  // namespace cinnabar::log_test

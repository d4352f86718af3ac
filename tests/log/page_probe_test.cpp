// The probe of a reader's pages, on a file whose pages become unreadable by truncation.
#include "log/read/page_probe.hpp"

#include "fixture.hpp"
#include "os/mapping.hpp"
#include "os/sync_owner.hpp"

namespace cinnabar::log_test {
namespace {

class PageProbeTest : public LogTest {};
INSTANTIATE_TEST_SUITE_P(Log, PageProbeTest, testing::Values(kRealDisk), medium_name);

TEST_P(PageProbeTest, AProbeEndsWhenTheLibraryDropsPages) {
    constexpr uint64_t kBytes = 256 << 10;
    const os::File file = must(os::File::open(path_, O_RDWR | O_CREAT));
    os::SyncOwner syncs(file.descriptor(), path_);
    // A probe also ends with time, so one round might pass by chance.
    for (int round = 0; round < 20; ++round) {
        must(file.resize(kBytes));
        const auto mapping = must(os::Mapping::map(file, os::Mapping::Access::read, kBytes));
        format::SegmentLife life{.base = mapping->base() + kBytes / 2, .segment_bytes = kBytes / 2};
        log::PageProbe probe([] { return uint64_t{4096}; });
        probe.probe_frame(life, 0);
        ASSERT_TRUE(life.unreadable.empty());
        syncs.drop_cache({});
        must(file.resize(0));
        probe.probe_frame(life, 0);
        EXPECT_FALSE(life.unreadable.empty());
    }
}

}  // namespace
}  // namespace cinnabar::log_test

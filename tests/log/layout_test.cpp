// A pool whose libpmemobj layout is not the tested one is used, but never changed in place.
#include "pool/pmemobj/layout.hpp"
#include "cinnabar/copy.hpp"
#include "cinnabar/mirror.hpp"
#include "log/fixture.hpp"
#include "os/file.hpp"

namespace cinnabar::log_test {
namespace {

class UntestedLayout : public LogTest {
  protected:
    // Raises the heap's minor version, which libpmemobj ignores, and corrects the Fletcher sum.
    static void raise_heap_version(const std::filesystem::path& path) {
        const os::File file = must(os::File::open(path, O_RDWR));
        using Words = std::array<uint32_t, pool::kHeapHeaderBytes / 4>;
        Words words = file.read_value<Words>(pool::kHeapOffset).value();
        ++words[6];
        words[254] = words[255] = 0;
        uint32_t low = 0, high = 0;
        for (const uint32_t word : words) high += low += word;
        words[254] = low;
        words[255] = high;
        must(file.write_durably(pool::kHeapOffset, words));
    }
    template <class T>
    static void expect_refused(const Result<T>& result) {
        ASSERT_EQ(code_of(result), Errc::unsupported_version);
        EXPECT_TRUE(contains(result.error().message, "heap header")) << result.error().message;
    }
};
INSTANTIATE_TEST_SUITE_P(Log, UntestedLayout, ::testing::Values(kCacheLine), medium_name);

TEST_P(UntestedLayout, RefusesGrowthAndAMirror) {
    create();
    raise_heap_version(path_);
    Log log = open();
    must(must(log.add_stream("s", Writers::one)).append(pattern(1, 100)));
    const auto before = file_bytes(path_);
    expect_refused(log.grow(2 * kPoolBytes));
    EXPECT_TRUE(file_bytes(path_) == before);
    must(log.close());
    expect_refused(set_mirror(path_, folder_ / "mirror"));
    EXPECT_FALSE(std::filesystem::exists(folder_ / "mirror"));
    // The remedy that the message names.
    EXPECT_EQ(must(salvage_pool(path_, folder_ / "new")).streams.at(0).records, 1U);
    must(open_at(folder_ / "new").grow(2 * kPoolBytes));
}

TEST_P(UntestedLayout, RefusesToRepairTheMetadataOfEitherFile) {
    const auto mirror = folder_ / "mirror";
    create();
    must(set_mirror(path_, mirror));
    raise_heap_version(path_);
    raise_heap_version(mirror);
    must(open().close());
    for (const auto& file : {path_, mirror}) {
        flip_byte(file, 0);
        expect_refused(repair_pool(path_));
        EXPECT_NE(file_bytes(file)[0], std::byte{'P'});
        flip_byte(file, 0);
    }
}

}  // namespace
}  // namespace cinnabar::log_test

// The switch of disk_path.hpp selects the code for disks on tmpfs, and nothing else does.
#include "disk_path.hpp"

#include <dlfcn.h>
#include <malloc.h>
#include <sys/resource.h>

#include "fixture.hpp"
#include "os/reload.hpp"

namespace cinnabar::log_test {
namespace {

class PathOnTmpfs : public LogTest {
  protected:
    void SetUp() override {
        LogTest::SetUp();
        create(64 << 10);
        if (!std::filesystem::exists("/proc/self/io")) GTEST_SKIP() << "the kernel counts no IO";
    }

    // "rchar:" and "wchar:" count the bytes that system calls have read and written.
    static uint64_t counted_bytes(std::string_view wanted) {
        std::ifstream counters("/proc/self/io");
        uint64_t bytes = 0;
        for (std::string name; counters >> name >> bytes;)
            if (name == wanted) break;
        return bytes;
    }
};
INSTANTIATE_TEST_SUITE_P(Log, PathOnTmpfs,
                         testing::Values(Medium{"as_memory", "/dev/shm", Emulate::no},
                                         Medium{"as_disk", "/dev/shm", Emulate::no, true}),
                         medium_name);

TEST_P(PathOnTmpfs, OnlyADiskHasAWorkingCopyAndWritesRecordsBySystemCalls) {
    EXPECT_FALSE(is_on_disk_path());
    Log log = open();
    EXPECT_EQ(log.medium().file_system, "tmpfs");
    // Since PMDK 2.1, libpmemobj may refuse tmpfs, and then gets a working copy there too.
    const bool may_refuse = ::dlsym(RTLD_DEFAULT, "pmemobj_log_get_threshold") != nullptr;
    EXPECT_TRUE(is_on_disk_path() ? GetParam().takes_disk_path || may_refuse
                                  : !GetParam().takes_disk_path);
    Stream stream = must(log.add_stream("s", Writers::one));
    const uint64_t before = counted_bytes("wchar:");
    for (uint64_t i = 0; i < 20; ++i) must(stream.append(pattern(i, 5000)));
    EXPECT_EQ(counted_bytes("wchar:") - before >= 20 * 5000, GetParam().takes_disk_path);
}

TEST_P(PathOnTmpfs, TmpfsIsCalledVolatile) {
    for (const OpenOptions& with : {options(), read_only()}) {
        const MediumInfo medium = open(with).medium();
        EXPECT_EQ(medium.may_be_volatile, !GetParam().takes_disk_path);
        EXPECT_EQ(contains(medium.sentence(), "lost at a reboot"), medium.may_be_volatile);
    }
}

// libpmemobj gives each thread of an open pool another lane.
TEST_P(PathOnTmpfs, ADiskKeepsLittleHeapAndAnyThreadChangesItsTables) {
    const size_t before = ::mallinfo2().uordblks;
    Log log = open();
    for (int i = 0; i < 5; ++i)
        std::jthread([&] { must(log.add_stream(std::to_string(i), Writers::one)); }).join();
    EXPECT_TRUE(!GetParam().takes_disk_path || ::mallinfo2().uordblks < before + 4 * kMegabyte);
    must(log.close());
    EXPECT_EQ(open().streams().size(), 5U);
}

TEST_P(PathOnTmpfs, AChangeOfTablesOpensNoFile) {
#ifdef __SANITIZE_ADDRESS__
    GTEST_SKIP() << "UndefinedBehaviorSanitizer needs a pipe to check a virtual call";
#endif
    expect_ends_well([&] {
        Log log = open();
        rlimit usual = {};
        ::getrlimit(RLIMIT_NOFILE, &usual);
        const rlimit none{0, usual.rlim_max};
        ::setrlimit(RLIMIT_NOFILE, &none);
        const auto added = log.add_stream("first", Writers::one);
        ::setrlimit(RLIMIT_NOFILE, &usual);
        EXPECT_TRUE(added.has_value());
        must(must(log.add_stream("second", Writers::one)).append(pattern(1, 100)));
        must(log.close());
    });
}

TEST_P(PathOnTmpfs, TablesChangeAfterChroot) {
    if (::chroot("/") != 0) GTEST_SKIP() << "this process may not call chroot";
    expect_ends_well([&] {
        Log log = open();
        ASSERT_EQ(::chroot((folder_ / ".").c_str()), 0);
        must(must(log.add_stream("first", Writers::one)).append(pattern(1, 100)));
    });
    EXPECT_EQ(open().streams().size(), 1U);
}

TEST_P(PathOnTmpfs, OnlyADiskIsReloaded) {
    std::ofstream(folder_ / "file") << std::string(kMegabyte, 'x');
    const os::File file = must(os::File::open(folder_ / "file", O_RDWR));
    const uint64_t before = counted_bytes("rchar:");
    must(os::reload_from_device(file));
    EXPECT_EQ(counted_bytes("rchar:") - before >= kMegabyte, GetParam().takes_disk_path);
}

}  // namespace
}  // namespace cinnabar::log_test

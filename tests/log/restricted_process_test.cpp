// Pools in a process that may start no other, or that has locked its memory under a limit.
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <sched.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <sys/xattr.h>

#include "cinnabar/mirror.hpp"
#include "fixture.hpp"
#include "os/mapping.hpp"

namespace cinnabar::log_test {
namespace {

// The filter kills the process for a child process, and for the calls that systemd's filter lacks.
void allow_only_threads() {
    const auto load = [](uint32_t offset) {
        return sock_filter{BPF_LD | BPF_W | BPF_ABS, 0, 0, offset};
    };
    const auto unless = [](uint32_t value, uint8_t skip) {
        return sock_filter{BPF_JMP | BPF_JEQ | BPF_K, 0, skip, value};
    };
    const auto end = [](uint32_t answer) { return sock_filter{BPF_RET | BPF_K, 0, 0, answer}; };
    std::vector<sock_filter> program = {load(offsetof(seccomp_data, nr)),
                                        unless(SYS_clone3, 1),
                                        end(SECCOMP_RET_ERRNO | ENOSYS),
                                        unless(SYS_mincore, 1),
                                        end(SECCOMP_RET_KILL_PROCESS),
                                        unless(SYS_fchown, 1),
                                        end(SECCOMP_RET_KILL_PROCESS),
                                        unless(SYS_clone, 3),
                                        load(offsetof(seccomp_data, args)),
                                        sock_filter{BPF_JMP | BPF_JSET | BPF_K, 1, 0, CLONE_THREAD},
                                        end(SECCOMP_RET_KILL_PROCESS),
                                        end(SECCOMP_RET_ALLOW)};
    const sock_fprog filter = {static_cast<uint16_t>(program.size()), program.data()};
    ASSERT_EQ(::prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0), 0);
    ASSERT_EQ(::prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &filter), 0);
}

class RestrictedProcess : public LogTest {
  protected:
    void SetUp() override {
#if defined(__SANITIZE_ADDRESS__) || defined(__SANITIZE_THREAD__) || !defined(__x86_64__)
        GTEST_SKIP() << "sanitizers and emulators support neither filters nor mlockall";
#endif
        LogTest::SetUp();
    }

    // Root would ignore the limit.
    void lock_memory_within(uint64_t bytes) const {
        const rlimit limit{bytes, bytes};
        ASSERT_EQ(::setrlimit(RLIMIT_MEMLOCK, &limit), 0);
        for (const auto& file : {folder_, path_})
            std::filesystem::permissions(file, std::filesystem::perms::all);
        ASSERT_TRUE(::geteuid() != 0 || ::setuid(54321) == 0);
        ASSERT_EQ(::mlockall(MCL_FUTURE), 0);
    }
};
INSTANTIATE_TEST_SUITE_P(Log, RestrictedProcess, testing::Values(kRealDisk), medium_name);

TEST_P(RestrictedProcess, CreatesMirrorsAndRecoversWithoutAnotherProcess) {
    expect_ends_well([&] {
        create(64 << 10);
        std::ignore = ::chown(path_.c_str(), 4711, 4711);
        Log log = open();
        Stream stream = must(log.add_stream("s", Writers::one));
        append_patterns(stream, 0, 10, 1000);
        const std::filesystem::path killed = as_killed(log);
        must(log.close());
        allow_only_threads();
        log = open_at(killed);
        EXPECT_EQ(read_all(must(log.stream("s"))).size(), 10U);
        must(set_mirror(path_, folder_ / "mirror"));
        // The owner's access does not depend on a call that the filter forbids.
        const auto list_bytes =
            ::getxattr((folder_ / "mirror").c_str(), "system.posix_acl_access", nullptr, 0);
        EXPECT_TRUE(::geteuid() != 0 || list_bytes > 0 || errno == EOPNOTSUPP);
        must(Log::create(folder_ / "other", {.pool_bytes = 2 * kPoolBytes}));
    });
}

TEST_P(RestrictedProcess, MapsAPoolThatExceedsTheLimitOfLockedMemory) {
    create(64 << 10, 32 * kMegabyte);
    expect_ends_well([&] {
        const os::File file = must(os::File::open(path_, O_RDWR));
        lock_memory_within(4 * kMegabyte);
        const auto mapping = must(os::Mapping::map(file, os::Mapping::Access::write, file.size()));
        EXPECT_EQ(static_cast<char>(*mapping->base()), 'P');
        EXPECT_TRUE(os::find_unreadable(mapping->base(), mapping->bytes()).empty());
    });
}

// libpmemobj maps its working memory itself.
TEST_P(RestrictedProcess, AnOpenNamesTheLimitOfLockedMemory) {
    create(64 << 10, 32 * kMegabyte);
    expect_ends_well([&] {
        lock_memory_within(4 * kMegabyte);
        const auto log = Log::open(path_);
        ASSERT_EQ(code_of(log), Errc::no_memory);
        EXPECT_TRUE(contains(log.error().message, "ulimit -l")) << log.error().message;
    });
}

}  // namespace
}  // namespace cinnabar::log_test

// The pool lock: what it excludes, on overlayfs too, and that it does not pass to children.
#include <sched.h>
#include <sys/file.h>
#include <sys/mount.h>
#include <sys/stat.h>

#include <atomic>
#include <cstring>
#include <thread>

#include "fixture.hpp"
#include "pool/file/pool_lock.hpp"
#include "pool/file/raw_pool.hpp"

namespace cinnabar::pool {
namespace {

namespace fs = std::filesystem;

Result<RawPool> open_raw(const fs::path& path) {
    return RawPool::open(path, std::chrono::milliseconds(0));
}

template <class T>
testing::AssertionResult is_locked_by(pid_t holder, const Result<T>& opened) {
    if (opened) return testing::AssertionFailure() << "the pool opened";
    if (opened.error().code == Errc::locked &&
        contains(opened.error().message, std::to_string(holder)))
        return testing::AssertionSuccess();
    return testing::AssertionFailure() << opened.error().message;
}

testing::AssertionResult opens(const fs::path& path) {
    const auto opened = try_open(path);
    if (opened) return testing::AssertionSuccess();
    return testing::AssertionFailure() << opened.error().message;
}

// Tries every kind of open, and the flock that libpmemobj alone would take.
void expect_all_excluded(const fs::path& path, pid_t holder) {
    EXPECT_TRUE(is_locked_by(holder, try_open(path)));
    EXPECT_TRUE(is_locked_by(holder, try_open(path, {.read_only = true})));
    EXPECT_TRUE(is_locked_by(holder, open_raw(path)));
    const os::Descriptor file(::open(path.c_str(), O_RDONLY | O_CLOEXEC));
    EXPECT_NE(::flock(file.get(), LOCK_EX | LOCK_NB), 0);
}

bool lock_byte(const os::Descriptor& file, off_t offset) {
    struct flock byte = {};
    byte.l_type = F_WRLCK;
    byte.l_start = offset;
    byte.l_len = 1;
    return ::fcntl(file.get(), F_OFD_SETLK, &byte) == 0;
}

std::vector<int> descriptors_of(const fs::path& path) {
    std::vector<int> found;
    std::error_code ignored;
    for (const auto& entry : fs::directory_iterator("/proc/self/fd"))
        if (fs::equivalent(entry.path(), path, ignored))
            found.push_back(std::stoi(entry.path().filename()));
    return found;
}

// Processes that sleep until this object is destroyed in the process that made it.
class Sleepers {
  public:
    Sleepers() { EXPECT_EQ(::pipe2(ends_, O_CLOEXEC), 0); }
    ~Sleepers() {
        ::close(ends_[0]);
        ::close(ends_[1]);
        for (const pid_t child : children_) ::waitpid(child, nullptr, 0);
    }
    void add(pid_t (*make_child)() = ::fork) {
        const pid_t child = make_child();
        if (child != 0) return children_.push_back(child);
        ::close(ends_[1]);
        char byte = 0;
        ::_exit(static_cast<int>(::read(ends_[0], &byte, 1)));
    }

  private:
    int ends_[2] = {-1, -1};
    std::vector<pid_t> children_;
};

// Runs `body` in a child, and fails the test if an expectation fails there.
void expect_in_child(const std::function<void()>& body) {
    std::fflush(stdout);
    const Outcome child = in_child([&]() -> Result<void> {
        body();
        std::fflush(stdout);
        if (testing::Test::HasFailure()) return fail(Errc::failed, "see the child's output");
        return {};
    });
    EXPECT_EQ(child.code, 0) << child.message << ", signal " << child.signal;
}

// In the place "overlayfs", the pool starts in the lower layer of a private mount.
class Lock : public PoolTest {
  protected:
    void SetUp() override {
        PoolTest::SetUp();
        if (IsSkipped()) return;
        if (std::string(GetParam().name) != "overlayfs") return make();
        for (const char* name : {"lower", "upper", "work", "merged"})
            fs::create_directory(folder_ / name);
        make(folder_ / "lower/pool");
        const std::string at = folder_.string();
        const std::string layers =
            "lowerdir=" + at + "/lower,upperdir=" + at + "/upper,workdir=" + at + "/work";
        mounted_ = ::unshare(CLONE_NEWNS) == 0 &&
                   ::mount(nullptr, "/", nullptr, MS_REC | MS_PRIVATE, nullptr) == 0 &&
                   ::mount("overlay", (at + "/merged").c_str(), "overlay", 0, layers.c_str()) == 0;
        if (!mounted_) GTEST_SKIP() << "cannot mount overlayfs: " << std::strerror(errno);
        path_ = folder_ / "merged/pool";
    }
    void TearDown() override {
        if (mounted_) ::umount2((folder_ / "merged").c_str(), MNT_DETACH);
        PoolTest::TearDown();
    }

    bool mounted_ = false;
};
INSTANTIATE_TEST_SUITE_P(Pool, Lock,
                         testing::Values(Place{"disk", "/tmp"}, Place{"tmpfs", "/dev/shm"},
                                         Place{"overlayfs", "/tmp"}),
                         place_name);

TEST_P(Lock, ExcludesEveryOtherOpenUntilClose) {
    const pid_t holder = ::getpid();
    for (const bool read_only : {false, true}) {
        Pool pool = open({.read_only = read_only});
        expect_all_excluded(path_, holder);
        expect_in_child([&] { expect_all_excluded(path_, holder); });
        EXPECT_TRUE(pool.close());
        EXPECT_TRUE(opens(path_));
    }
}

// On overlayfs the refused writers copy the file up.
TEST_P(Lock, ARawPoolExcludesEveryOtherOpen) {
    const pid_t holder = ::getpid();
    {
        const auto raw = open_raw(path_);
        ASSERT_TRUE(raw);
        expect_all_excluded(path_, holder);
        expect_in_child([&] { expect_all_excluded(path_, holder); });
    }
    EXPECT_TRUE(opens(path_));
}

TEST_P(Lock, IsTakenBeforeTheFileIsProbed) {
    const Pool pool = open();
    const auto signature = read_at<uint64_t>(path_, 0);
    write_at(path_, 0, uint64_t{0});
    EXPECT_TRUE(is_locked_by(::getpid(), try_open(path_)));
    write_at(path_, 0, signature);  // An overwritten pool cannot be closed, and would leak.
}

TEST_P(Lock, RespectsAProgramThatHoldsOnlyTheFlock) {
    const os::Descriptor file(::open(path_.c_str(), O_RDWR | O_CLOEXEC));
    ASSERT_EQ(::flock(file.get(), LOCK_EX), 0);
    const auto before = bytes_of(path_);
    expect_all_excluded(path_, ::getpid());
    EXPECT_TRUE(bytes_of(path_) == before);
}

TEST_P(Lock, HoldsTheWriterByteAndLeavesTheNextForReaders) {
    const os::Descriptor file(::open(path_.c_str(), O_RDWR | O_CLOEXEC));
    EXPECT_TRUE(lock_byte(file, kWriterLockByte + 1));
    Pool pool = open();
    bytes_of(path_);  // Closing another descriptor would drop a process-associated lock.
    EXPECT_FALSE(lock_byte(file, kWriterLockByte));
    os::Descriptor inspector(::open(path_.c_str(), O_RDWR | O_CLOEXEC));
    EXPECT_TRUE(lock_byte(inspector, kWriterLockByte + 2));
    EXPECT_TRUE(pool.close());
    EXPECT_TRUE(lock_byte(file, kWriterLockByte));
    // Beside an inspector, an open is refused only after kOpeningPatience. One such wait is enough.
    if (std::string(GetParam().name) != "tmpfs") inspector = os::Descriptor(-1);
    EXPECT_EQ(open_error().code, Errc::locked);
    inspector = os::Descriptor(-1);
    EXPECT_FALSE(open_raw(path_));
}

TEST_P(Lock, AChildDoesNotKeepItAfterTheParentCloses) {
    Sleepers children;
    for (int round = 0; round < 10; ++round) {
        {
            const Pool pool = open({.read_only = round % 2 == 1});
            children.add();
        }
        {
            const auto raw = open_raw(path_);
            ASSERT_TRUE(raw) << raw.error().message;
            children.add();
        }
        ASSERT_TRUE(opens(path_));
    }
}

TEST_P(Lock, AChildDoesNotKeepItAfterTheParentIsKilled) {
    Sleepers grandchildren;
    for (const bool raw : {false, true}) {
        const Outcome parent = in_child([&]() -> Result<void> {
            const auto fork_and_die = [&](const auto& opened) {
                if (!opened) ::_exit(1);
                // in_child waits for the end of its pipe, which the grandchild must not hold.
                grandchildren.add([] {
                    const pid_t child = ::fork();
                    for (int file = 3; child == 0 && file < 64; ++file)
                        if ((::fcntl(file, F_GETFD) & FD_CLOEXEC) == 0) ::close(file);
                    return child;
                });
                ::raise(SIGKILL);
            };
            raw ? fork_and_die(open_raw(path_)) : fork_and_die(Pool::open(path_, {}));
            return {};
        });
        ASSERT_EQ(parent.signal, SIGKILL);
        EXPECT_TRUE(opens(path_));
    }
}

TEST_P(Lock, AForkDuringCreateOpenOrCloseKeepsNothing) {
    Sleepers children;
    std::atomic<bool> forking{true};
    std::thread opener([&] {
        const fs::path fresh = path_.parent_path() / "fresh";
        while (forking && !HasFailure()) {
            make(fresh);
            for (int i = 0; i < 3; ++i) EXPECT_TRUE(opens(fresh));
            fs::remove(fresh);
        }
    });
    for (int i = 0; i < 100; ++i) {
        children.add();
        std::this_thread::sleep_for(std::chrono::milliseconds(1));
    }
    forking = false;
    opener.join();
}

TEST_P(Lock, AChildWithoutForkHandlersDoesNotReleaseIt) {
    Pool pool = open();
    const pid_t child = ::_Fork();
    if (child == 0) ::_exit(pool.close() ? 0 : 1);
    int status = -1;
    ::waitpid(child, &status, 0);
    EXPECT_EQ(status, 0);
    EXPECT_FALSE(lock_byte(os::Descriptor(::open(path_.c_str(), O_RDWR)), kWriterLockByte));
    expect_all_excluded(path_, ::getpid());
}

TEST_P(Lock, AChildReadsTheMappingAndCannotChangeTheFile) {
    const Pool pool = open();
    std::byte* segment = pool.space().segments[0];
    *segment = std::byte{1};
    expect_in_child([&] {
        EXPECT_EQ(*segment, std::byte{1});
        *segment = std::byte{2};
        EXPECT_EQ(pool.descriptor(), -1);
        EXPECT_TRUE(descriptors_of(path_).empty());
    });
    EXPECT_EQ(*segment, std::byte{1});
}

TEST_P(Lock, AChildOpensWhatItsParentClosed) {
    Pool pool = open();
    const pid_t child = ::fork();
    if (child == 0) {
        auto opened = Pool::open(path_, {.lock_timeout = std::chrono::minutes(1)});
        ::_exit(opened && opened->add_stream("of the child", false) && opened->close() ? 0 : 1);
    }
    EXPECT_TRUE(pool.close());
    int status = -1;
    ::waitpid(child, &status, 0);
    EXPECT_EQ(status, 0);
    EXPECT_TRUE(opens(path_));
}

TEST_P(Lock, DescriptorsAreClosedOnExecAndAreNoStandardOnes) {
    expect_in_child([&] {
        ::close(STDIN_FILENO);
        Pool pool = open();
        EXPECT_FALSE(descriptors_of(path_).empty());
        for (const int file : descriptors_of(path_)) {
            EXPECT_GT(file, STDERR_FILENO);
            EXPECT_EQ(::fcntl(file, F_GETFD), FD_CLOEXEC);
        }
        EXPECT_TRUE(pool.close());
        EXPECT_TRUE(descriptors_of(path_).empty());
    });
}

TEST_P(Lock, TheDescriptorWritesToTheMappedFile) {
    const Pool pool = open();
    const std::byte* segment = pool.space().segments[0];
    const auto offset = static_cast<off_t>(pool.space().offset_of(segment));
    ASSERT_EQ(::pwrite(pool.descriptor(), "x", 1, offset), 1);
    EXPECT_EQ(*segment, std::byte{'x'});
}

}  // namespace
}  // namespace cinnabar::pool

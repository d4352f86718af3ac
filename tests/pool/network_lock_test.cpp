// The pool lock where flock is a byte-range lock on the whole file. This program imitates NFS and
// SMB by replacing flock and fstatfs, for libpmemobj too. It does not imitate mandatory locks.
#include <linux/magic.h>
#include <sys/file.h>
#include <sys/statfs.h>
#include <sys/syscall.h>

#include <cerrno>

#include "fixture.hpp"

namespace {
uint32_t pretended_magic = NFS_SUPER_MAGIC;
}

extern "C" int flock(int fd, int operation) noexcept {
    // SMB does not merge ranges, so a lock on one byte conflicts even on the same descriptor.
    struct flock other = {};
    other.l_type = F_WRLCK;
    if ((operation & LOCK_UN) == 0 && ::fcntl(fd, F_GETLK, &other) == 0 && other.l_len == 1) {
        errno = EWOULDBLOCK;
        return -1;
    }
    // libpmemobj also asks for an exclusive flock on a descriptor that is open for reading. NFS
    // refuses that, but its working copy is not on NFS.
    const bool writable = (::fcntl(fd, F_GETFL) & O_ACCMODE) != O_RDONLY;
    struct stat status = {};
    if (pretended_magic == NFS_SUPER_MAGIC && (operation & LOCK_EX) != 0 && !writable &&
        ::fstat(fd, &status) == 0 && status.st_nlink != 0) {
        errno = EBADF;
        return -1;
    }
    struct flock all = {};
    all.l_type = writable ? F_WRLCK : F_RDLCK;
    if ((operation & LOCK_UN) != 0) all.l_type = F_UNLCK;
    return ::fcntl(fd, F_OFD_SETLK, &all);
}

extern "C" int fstatfs(int fildes, struct statfs* buf) noexcept {
    const auto result = static_cast<int>(::syscall(SYS_fstatfs, fildes, buf));
    buf->f_type = pretended_magic;
    return result;
}

namespace cinnabar::pool {
namespace {

class NetworkLock : public PoolTest {};
INSTANTIATE_TEST_SUITE_P(Pool, NetworkLock, testing::Values(Place{"tmpfs", "/dev/shm"}),
                         place_name);

TEST_P(NetworkLock, ThePoolOpensAndExcludesOthers) {
    make();
    for (const uint32_t magic : {0x6969U, 0xFF534D42U, 0xFE534D42U}) {
        pretended_magic = magic;
        Pool pool = open();
        EXPECT_TRUE(pool.add_stream(std::to_string(magic), false));
        EXPECT_EQ(open_error().code, Errc::locked);
        EXPECT_EQ(pool.descriptor() >= 0, magic == NFS_SUPER_MAGIC);
        EXPECT_TRUE(pool.close());
        EXPECT_EQ(open({.read_only = true}).streams().back().name, std::to_string(magic));
    }
}

}  // namespace
}  // namespace cinnabar::pool

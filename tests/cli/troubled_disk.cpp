// Preloaded into a program. Its msync waits while the working directory has a file "disk-hangs",
// and fails while it has a file "disk-fails".
#include <sys/mman.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <cerrno>

// NOLINTNEXTLINE(readability-inconsistent-declaration-parameter-name): glibc's are reserved.
extern "C" int msync(void* at, size_t length, int flags) {
    while (::access("disk-hangs", F_OK) == 0) ::usleep(1000);
    if (::access("disk-fails", F_OK) == 0) {
        errno = EIO;
        return -1;
    }
    return static_cast<int>(::syscall(SYS_msync, at, length, flags));
}

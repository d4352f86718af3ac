// Preloaded, it keeps the program from filling a hole or noticing that there is no space for it. A
// hole on a full tmpfs then behaves like a page that the medium has lost.
#include <cerrno>
#include <cstdint>

extern "C" int fstatvfs(int /*file*/, void* /*status*/) {
    errno = ENOSYS;
    return -1;
}

extern "C" int fallocate(int /*file*/, int /*mode*/, int64_t /*offset*/, int64_t /*length*/) {
    errno = EOPNOTSUPP;
    return -1;
}

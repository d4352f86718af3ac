// Lets a test run the code for disks on any file system. On tmpfs the product otherwise has no
// working copy for libpmemobj, no pwrite of records, no reload and no clean mark of a region.
#pragma once

#include <cstdlib>
#include <filesystem>
#include <stdexcept>
#include <string>

namespace cinnabar {

// While this object exists, the process and its children treat tmpfs as a disk. It changes the
// environment, so create it before the test starts threads. Objects do not nest.
class DiskPath {
  public:
    DiskPath() { ::setenv(kVariable, "1", 1); }
    DiskPath(const DiskPath&) = delete;
    DiskPath& operator=(const DiskPath&) = delete;
    ~DiskPath() { ::unsetenv(kVariable); }

  private:
    static constexpr const char* kVariable = "CINNABAR_TEST_AS_DISK";
};

// Whether this process has a pool open for writing as on a disk. The evidence is the file of the
// working copy. log/disk_path_test.cpp checks that the rest of the disk's path comes with it.
inline bool is_on_disk_path() {
    std::error_code closed;
    for (const auto& descriptor : std::filesystem::directory_iterator("/proc/self/fd"))
        if (std::filesystem::read_symlink(descriptor, closed) == "/memfd:cinnabar (deleted)")
            return true;
    return false;
}

// It throws, because workloads and recoveries report their failures in that way.
inline void require_disk_path() {
    if (!is_on_disk_path()) throw std::runtime_error("the pool does not take the disk's path");
}

}  // namespace cinnabar

// What the kernel tells about a file's file system, and about the holder of its lock.
#pragma once

#include <sys/stat.h>

#include <string>

namespace cinnabar::os {

// How a file system implements flock; see "NFS details" and "CIFS details" in flock(2).
enum class Flock {
    separate,         // It is independent of byte-range locks.
    advisory_range,   // It is a byte-range lock on the whole file.
    mandatory_range,  // It is such a lock, and IO through other descriptors fails.
};

// The file system that holds the file or directory. For a DAX device its name is "devdax".
struct FileSystem {
    std::string name = "unknown";  // "ext4", "tmpfs", ...
    bool pseudo = false;           // made of the kernel's own data, no place for files
    Flock flock = Flock::separate;
    bool copies_on_write = false;  // It takes a new block for each overwrite.

    // It has no device, so a sync has nothing to write and cannot fail. With
    // CINNABAR_TEST_AS_DISK=1 in the environment this is always false, so that a test runs the code
    // for disks on any file system.
    bool is_in_memory() const;
};
FileSystem file_system_of(int descriptor);

// Who holds the flock of this file: "process 123 (cinnabar)", or what can be said instead.
std::string lock_holder(const struct stat& file);

}  // namespace cinnabar::os

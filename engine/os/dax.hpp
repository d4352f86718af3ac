// What sysfs tells about devices whose memory can be mapped directly (DAX), and how to read one.
#pragma once

#include <optional>

#include "os/file.hpp"

namespace cinnabar::os {

// A character device such as /dev/dax0.0. It has no read, write or sync. It can only be mapped,
// shared and in multiples of its alignment.
struct DaxDevice {
    uint64_t bytes = 0;
    uint64_t alignment_bytes = 0;

    uint64_t round_up(uint64_t length) const {
        return (length + alignment_bytes - 1) / alignment_bytes * alignment_bytes;
    }
    // As File::read, which calls this for such a device.
    Result<size_t> read(const File& file, uint64_t offset, std::span<std::byte> to) const;
};

// Returns nothing for any other kind of file.
std::optional<DaxDevice> dax_device_of(const std::optional<struct stat>& status);
// Whether it is a regular file or a DAX device.
bool is_file_or_dax_device(const std::optional<struct stat>& status);

// Whether a regular file lies on a memory device such as /dev/pmem0, however that is mounted.
bool is_on_memory_device(const File& file);
// Whether the kernel names a persistence domain for all memory behind a DAX device or a file. It
// names none for volatile CXL memory, for RAM declared with memmap=, and with some older firmware.
bool is_reported_persistent(const File& file);

}  // namespace cinnabar::os

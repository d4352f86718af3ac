// The kernel's page size, to which mmap, msync and madvise are aligned. It is 4 KiB on x86-64, and
// 4, 16 or 64 KiB on aarch64. format::kPageBytes is a unit of the file format and is always 4 KiB.
#pragma once

#include <unistd.h>

#include <cstddef>

namespace cinnabar {

inline size_t system_page_bytes() {
    return static_cast<size_t>(::getpagesize());
}

// How much of a pool file libpmemobj maps: it leaves out a partial page at the end.
inline size_t whole_pages_of(size_t file_bytes) {
    return file_bytes / system_page_bytes() * system_page_bytes();
}

}  // namespace cinnabar

// The mappings of this process, as the kernel lists them.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

namespace cinnabar::crash {

struct ProcessMapping {
    uintptr_t begin = 0;
    uintptr_t end = 0;
    uint64_t offset = 0;
    int protection = 0;
    bool is_shared = false;
    std::string device_and_inode;
    std::string path;
};

// These two return the mappings that overlap the range, in the order of their addresses.
std::vector<ProcessMapping> mappings_in(uintptr_t begin = 0, uintptr_t end = UINTPTR_MAX);
std::vector<ProcessMapping> shared_mappings_in(uintptr_t begin = 0, uintptr_t end = UINTPTR_MAX);
std::optional<ProcessMapping> shared_mapping_of(const void* address);

}  // namespace cinnabar::crash

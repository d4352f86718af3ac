// A file of libpmemlog, mapped to be read. Without that library: systems that have dropped it
// still have its files, and it would write to them.
#pragma once

#include <sys/types.h>

#include <filesystem>
#include <memory>

#include "cinnabar/result.hpp"

namespace cinnabar::pmemlog {

struct OldPool {
    // Errors: not_found, io, locked (a program has it open), not_a_pool, unsupported_version,
    // corrupt, truncated (also: one part of a pool set).
    static Result<OldPool> open(const std::filesystem::path& path);

    uint64_t capacity = 0;
    Bytes content;
    mode_t mode = 0;
    std::shared_ptr<void> mapping;  // which also keeps the lock
};

}  // namespace cinnabar::pmemlog

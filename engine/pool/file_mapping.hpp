// A mapping of a whole pool file that libpmemobj does not know. It may reach beyond the end of the
// file, so that the file can grow into it.
#pragma once

#include <cstddef>
#include <cstdint>
#include <filesystem>
#include <memory>

#include "cinnabar/result.hpp"
#include "pool/bus_error.hpp"

namespace cinnabar::pool {

class FileMapping {
  public:
    // `protection` and `flags` are mmap's. It maps `wanted_bytes` if the system allows, and
    // otherwise `file_bytes`. Errors: no_memory, cannot_map, io.
    static Result<std::unique_ptr<FileMapping>> map(const std::filesystem::path& path, int file,
                                                    int protection, int flags, uint64_t file_bytes,
                                                    uint64_t wanted_bytes);
    FileMapping(const FileMapping&) = delete;
    FileMapping& operator=(const FileMapping&) = delete;
    ~FileMapping();

    std::byte* base() const { return base_; }
    uint64_t bytes() const { return bytes_; }

  private:
    FileMapping() = default;

    std::byte* base_ = nullptr;
    uint64_t bytes_ = 0;
    KnownMapping known_;
};

}  // namespace cinnabar::pool

#include "pool/file_mapping.hpp"

#include <sys/mman.h>

#include <algorithm>
#include <cerrno>

#include "pool/system.hpp"

namespace cinnabar::pool {

Result<std::unique_ptr<FileMapping>> FileMapping::map(const std::filesystem::path& path, int file,
                                                      int protection, int flags,
                                                      uint64_t file_bytes, uint64_t wanted_bytes) {
    std::unique_ptr<FileMapping> mapping(new FileMapping);
    for (const uint64_t bytes : {std::max(wanted_bytes, file_bytes), file_bytes}) {
        void* const base = ::mmap(nullptr, bytes, protection, flags, file, 0);
        if (base == MAP_FAILED) continue;
        mapping->base_ = static_cast<std::byte*>(base);
        mapping->bytes_ = bytes;
        mapping->known_.know(path, base, mapping->bytes_);
        return mapping;
    }
    const int number = errno;
    return fail(system_error(number, "map " + quoted(path)));
}

FileMapping::~FileMapping() {
    known_.forget();
    if (base_ != nullptr) ::munmap(base_, bytes_);
}

}  // namespace cinnabar::pool

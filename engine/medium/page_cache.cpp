#include "medium/page_cache.hpp"

#include <fcntl.h>
#include <linux/fiemap.h>
#include <linux/fs.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <functional>
#include <utility>

#include "base/system_page.hpp"

namespace cinnabar::medium {

namespace {

// The kernel drops only folios that lie wholly within the range that it is given.
constexpr uint64_t kCacheChunkBytes = uint64_t{2} << 20;

// One POSIX_FADV_WILLNEED reads no more than the device's largest request or readahead window.
constexpr uint64_t kReadBytes = uint64_t{128} << 10;

// A chunk that was prepared this recently is assumed to be still in the cache.
constexpr std::chrono::seconds kFreshFor{10};

// A chunk with more extents keeps the rest unwritten.
constexpr uint32_t kExtentsAsked = 32;

}  // namespace

PageCache::PageCache(int file, std::span<std::byte> mapping) : file_(file) {
    grow(mapping);
}

void PageCache::grow(std::span<std::byte> mapping) {
    const std::lock_guard lock(mutex_);
    std::erase_if(mappings_, [&](const auto& known) { return known.data() == mapping.data(); });
    mappings_.insert(mappings_.begin(), mapping);
    if (!prepared_at_.empty()) prepared_at_.back().reset();  // It may have become longer.
    prepared_at_.resize((mapping.size() + kCacheChunkBytes - 1) / kCacheChunkBytes);
}

void PageCache::prepare(const std::byte* from, size_t length) {
    const std::lock_guard lock(mutex_);
    const auto holder = std::ranges::find_if(mappings_, [from](const auto& mapping) {
        return std::less_equal<>()(mapping.data(), from) &&
               std::less<>()(from, mapping.data() + mapping.size());
    });
    if (holder == mappings_.end()) return;
    mapping_ = *holder;
    const auto begin = static_cast<uint64_t>(from - mapping_.data());
    // Dirty folios cannot be dropped, and a file that was just copied has many.
    if (!std::exchange(synced_, true)) ::fdatasync(file_);
    for (uint64_t chunk = begin / kCacheChunkBytes; chunk * kCacheChunkBytes < begin + length;
         ++chunk) {
        auto& prepared_at = prepared_at_[chunk];
        if (prepared_at && Clock::now() - *prepared_at < kFreshFor) continue;
        const uint64_t offset = chunk * kCacheChunkBytes;
        prepare_chunk(offset, std::min(kCacheChunkBytes, mapping_.size() - offset), !prepared_at);
        prepared_at = Clock::now();
    }
}

// The kernel does not drop mapped pages. The first time, the chunk is unmapped, because recovery
// and readers may have mapped large folios. Later, the mapped pages are kept, so that a segment
// that is reused is not read from the disk again.
void PageCache::prepare_chunk(uint64_t offset, uint64_t length, bool first_time) {
    std::byte* const pages = mapping_.data() + offset;
    if (first_time) ::madvise(pages, length, MADV_DONTNEED);
    ::posix_fadvise(file_, static_cast<off_t>(offset), static_cast<off_t>(length),
                    POSIX_FADV_DONTNEED);
    // Unlike a read or a fault, this advice allocates the smallest folios.
    for (uint64_t at = offset; at < offset + length; at += kReadBytes)
        ::posix_fadvise(file_, static_cast<off_t>(at), kReadBytes, POSIX_FADV_WILLNEED);
    if (first_time && dirty_unwritten_blocks(offset, length)) ::fdatasync(file_);
    ::madvise(pages, length, MADV_POPULATE_READ);
}

// Returns whether the range has blocks that are reserved and were never written.
bool PageCache::dirty_unwritten_blocks(uint64_t offset, uint64_t length) {
    alignas(fiemap) std::array<std::byte, sizeof(fiemap) + kExtentsAsked * sizeof(fiemap_extent)>
        buffer = {};
    auto* const map = reinterpret_cast<fiemap*>(buffer.data());
    map->fm_start = offset;
    map->fm_length = length;
    map->fm_extent_count = kExtentsAsked;
    if (::ioctl(file_, FS_IOC_FIEMAP, map) != 0) return false;

    const uint64_t page_bytes = system_page_bytes();
    bool any = false;
    for (const fiemap_extent& extent : std::span(&map->fm_extents[0], map->fm_mapped_extents)) {
        if ((extent.fe_flags & FIEMAP_EXTENT_UNWRITTEN) == 0) continue;
        const uint64_t begin =
            std::max<uint64_t>(extent.fe_logical, offset) / page_bytes * page_bytes;
        const uint64_t end =
            std::min<uint64_t>(extent.fe_logical + extent.fe_length, offset + length);
        ::madvise(mapping_.data() + begin, end - begin, MADV_POPULATE_WRITE);
        any = true;
    }
    return any;
}

}  // namespace cinnabar::medium

// Mappings of files, and advice to the kernel about their pages.
#pragma once

#include <memory>
#include <vector>

#include "os/bus_error.hpp"
#include "os/file.hpp"

namespace cinnabar::os {

// A mapping of a file from its start. The handler of bus errors knows it while it exists.
// mlockall(MCL_FUTURE) does not apply to it: that would read the whole file into large folios.
class Mapping {
  public:
    // The kernel does not read ahead for read_random and private_copy. write_dax is MAP_SYNC.
    enum class Access : uint8_t { read, read_random, write, write_dax, private_copy };

    // Maps `wanted_bytes` if the system allows, so that the file can grow into the mapping, and
    // otherwise `file_bytes`. Errors: no_memory, cannot_map, io.
    static Result<std::unique_ptr<Mapping>> map(const File& file, Access access,
                                                uint64_t file_bytes, uint64_t wanted_bytes = 0);
    ~Mapping();

    std::byte* base() const { return bytes_.data(); }
    uint64_t bytes() const { return bytes_.size(); }
    // Puts anonymous memory in the place of whole pages of the mapping. The file does not change.
    Result<void> replace_with_zeros(Bytes pages);

  private:
    Mapping(std::filesystem::path path, Access access);

    const std::filesystem::path path_;
    const int protection_;
    std::span<std::byte> bytes_;
    KnownMapping known_;
};

// Keeps a range of a file in the page cache while it exists, if RLIMIT_MEMLOCK allows that. It has
// a mapping of its own, because a lock would split another, and an msync syncs each part
// separately. A child of fork() does not inherit it.
class LockedPages {
  public:
    LockedPages(const File& file, ByteRange range);
    LockedPages(const LockedPages&) = delete;
    LockedPages& operator=(const LockedPages&) = delete;
    ~LockedPages();

  private:
    const pid_t owner_ = ::getpid();
    const uint64_t bytes_;
    void* base_ = nullptr;
};

// Takes the faults of a store to the range in a system call. Returns false if the store would raise
// SIGBUS. Before Linux 5.14 it finds only pages that cannot be read.
bool make_writable(const std::byte* begin, uint64_t length);
// Makes every page of the range present and writable, so that no later store waits for one. It
// changes no byte, whatever other threads store there meanwhile. Returns as make_writable.
bool prefault(std::byte* begin, size_t length);
// Begins to read exactly these pages. A fault would also read their neighbours.
void read_ahead(const std::byte* from, uint64_t length);
// Takes the pages of a shared mapping out of this process's resident memory, unless they are
// locked.
void unmap_pages(const std::byte* begin, uint64_t length);
// Undoes mlockall for a whole mapping. Its first page may leave the resident memory.
void unlock_if_locked(Bytes mapping);

// The pages of a mapped range whose reading would raise SIGBUS, in order. The others are present
// afterwards.
std::vector<Bytes> find_unreadable(const std::byte* begin, uint64_t length);
// The same for Access::read_random. The kernel's readahead would leave large folios in the page
// cache, which make a writer's forces longer (medium/page_cache.hpp).
std::vector<Bytes> read_ahead_and_probe(const std::byte* from, uint64_t length);

}  // namespace cinnabar::os

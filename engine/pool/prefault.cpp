// Touching pages before anybody waits for them, and giving them up.
#include <sys/mman.h>

#include <atomic>
#include <cstdint>

#include "base/system_page.hpp"
#include "pool/pool.hpp"

namespace cinnabar::pool {

void prefault(std::byte* begin, size_t length) {
    if (length == 0) return;
    const auto first = reinterpret_cast<uintptr_t>(begin) & ~(uintptr_t{system_page_bytes()} - 1);
    const uintptr_t end = reinterpret_cast<uintptr_t>(begin) + length;
#ifdef MADV_POPULATE_WRITE
    ::madvise(reinterpret_cast<void*>(first), end - first, MADV_POPULATE_WRITE);
#endif
    // Where a hypervisor hands out zeroed pages the kernel may spare itself writing zeros: then the
    // first touch costs 20 us a page. Adding nothing cannot undo what another thread stores there.
    for (uintptr_t page = first; page < end; page += format::kPageBytes)
        std::atomic_ref(*reinterpret_cast<uint64_t*>(page)).fetch_add(0, std::memory_order_relaxed);
}

void unmap_pages(const std::byte* begin, uint64_t length) {
    const uint64_t into_page = reinterpret_cast<uintptr_t>(begin) % system_page_bytes();
    ::madvise(const_cast<std::byte*>(begin - into_page), into_page + length, MADV_DONTNEED);
}

}  // namespace cinnabar::pool

#include "os/mapping.hpp"

#include <linux/futex.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <sys/utsname.h>

#include <algorithm>
#include <atomic>
#include <cstring>

#include "base/system_page.hpp"
#include "os/dax.hpp"
#include "os/fork_cleanup.hpp"

namespace cinnabar::os {

namespace {

// Older headers lack MADV_POPULATE_READ and MADV_POPULATE_WRITE.
constexpr int kPopulateRead = 22, kPopulateWrite = 23;
#ifdef MADV_POPULATE_READ
static_assert(kPopulateRead == MADV_POPULATE_READ && kPopulateWrite == MADV_POPULATE_WRITE);
#endif

// The system would raise SIGBUS (EFAULT) or knows the page to be poisoned (EHWPOISON). Any other
// failure says nothing about the medium.
bool fails_to_populate(uintptr_t page, uint64_t length, int advice) {
    int number = 0;
    do {
        number = ::madvise(reinterpret_cast<void*>(page), length, advice) == 0 ? 0 : errno;
    } while (number == EINTR || number == EAGAIN);
    return number == EFAULT || number == EHWPOISON;
}

// Before Linux 6.9, that advice tries for ever to read a page whose read fails. So the kernel first
// loads a word of each page, with a futex operation that wakes and moves no thread.
bool would_populate_for_ever(uintptr_t page, uint64_t length) {
    static const bool retries = [] {
        utsname kernel = {};
        return ::uname(&kernel) != 0 || ::strverscmp(kernel.release, "6.9") < 0;
    }();
    uint32_t other = 0;
    for (uintptr_t at = page; retries && at < page + length; at += system_page_bytes())
        if (::syscall(SYS_futex, at, FUTEX_CMP_REQUEUE_PRIVATE, 0, 0L, &other, 0) < 0 &&
            errno == EFAULT)
            return true;
    return false;
}

// Halves a range in which something cannot be read, down to pages.
void search(uintptr_t begin, uintptr_t end, std::vector<Bytes>& found) {
    if (!would_populate_for_ever(begin, end - begin) &&
        !fails_to_populate(begin, end - begin, kPopulateRead))
        return;
    const size_t page_bytes = system_page_bytes();
    if (end - begin > page_bytes) {
        const uintptr_t middle = begin + (end - begin) / 2 / page_bytes * page_bytes;
        search(begin, middle, found);
        search(middle, end, found);
        return;
    }
    const auto* page = reinterpret_cast<const std::byte*>(begin);
    if (!found.empty() && found.back().data() + found.back().size() == page)
        found.back() = Bytes(found.back().data(), found.back().size() + page_bytes);
    else
        found.emplace_back(page, page_bytes);
}

// The kernel refuses this advice for locked pages.
bool is_locked(const void* page) {
    return ::madvise(const_cast<void*>(page), 1, MADV_DONTNEED) != 0 && errno == EINVAL;
}

bool are_new_mappings_locked() {
    void* const page = ::mmap(nullptr, 1, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    if (page == MAP_FAILED) return false;
    const bool is_so = is_locked(page);
    ::munmap(page, 1);
    return is_so;
}

// A locked mapping must fit RLIMIT_MEMLOCK. So it begins as one page, and grows once it is
// unlocked.
void* map_beyond_limit(uint64_t bytes, int flags, int descriptor) {
    void* const page = ::mmap(nullptr, 1, PROT_NONE, flags, descriptor, 0);
    if (page == MAP_FAILED) return page;
    unlock_if_locked({static_cast<std::byte*>(page), 1});
    void* const base = ::mremap(page, 1, bytes, MREMAP_MAYMOVE);
    if (base == MAP_FAILED) ::munmap(page, 1);
    return base;
}

// The kernel does not fill a locked mapping that allows no access.
void* map_unlocked(uint64_t bytes, int protection, int flags, int descriptor) {
    if (!are_new_mappings_locked()) return ::mmap(nullptr, bytes, protection, flags, descriptor, 0);
    void* base = ::mmap(nullptr, bytes, PROT_NONE, flags, descriptor, 0);
    if (base == MAP_FAILED && errno == EAGAIN) base = map_beyond_limit(bytes, flags, descriptor);
    if (base == MAP_FAILED) return base;
    unlock_if_locked({static_cast<std::byte*>(base), bytes});
    if (::mprotect(base, bytes, protection) == 0) return base;
    ::munmap(base, bytes);
    return MAP_FAILED;
}

}  // namespace

Result<std::unique_ptr<Mapping>> Mapping::map(const File& file, Access access, uint64_t file_bytes,
                                              uint64_t wanted_bytes) {
    std::unique_ptr<Mapping> mapping(new Mapping(file.path(), access));
    const int flags = access == Access::private_copy ? MAP_PRIVATE | MAP_NORESERVE
                      : access == Access::write_dax  ? MAP_SHARED_VALIDATE | MAP_SYNC
                                                     : MAP_SHARED;
    const auto device = dax_device_of(file.status());
    for (const uint64_t asked : {std::max(wanted_bytes, file_bytes), file_bytes}) {
        const uint64_t bytes = device ? device->round_up(asked) : asked;
        void* const base = map_unlocked(bytes, mapping->protection_, flags, file.descriptor());
        if (base == MAP_FAILED) continue;
        if (access == Access::read_random || access == Access::private_copy)
            ::madvise(base, bytes, MADV_RANDOM);
        mapping->bytes_ = {static_cast<std::byte*>(base), bytes};
        // The handler has few places, so a probe of one page gets none.
        if (asked > system_page_bytes()) mapping->known_.know(file.path(), base, bytes);
        return mapping;
    }
    // EAGAIN means that the mapping would have been locked, beyond the limit.
    return failed_to("map", file.path(), errno == EAGAIN ? ENOMEM : errno);
}

Mapping::Mapping(std::filesystem::path path, Access access)
    : path_(std::move(path)), protection_(PROT_READ | (access >= Access::write ? PROT_WRITE : 0)) {}

Mapping::~Mapping() {
    known_.forget();
    if (base() != nullptr) ::munmap(base(), bytes());
}

Result<void> Mapping::replace_with_zeros(Bytes pages) {
    if (::mmap(const_cast<std::byte*>(pages.data()), pages.size(), protection_,
               MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE | MAP_FIXED, -1, 0) == MAP_FAILED)
        return failed_to("map", path_);
    return {};
}

LockedPages::LockedPages(const File& file, ByteRange range)
    : bytes_(range.offset_bytes % system_page_bytes() + range.length_bytes) {
    {
        const ForkBarrier barrier;
        base_ = ::mmap(nullptr, bytes_, PROT_READ, MAP_SHARED, file.descriptor(),
                       static_cast<off_t>(whole_pages_of(range.offset_bytes)));
        if (base_ == MAP_FAILED) return;
        ::madvise(base_, bytes_, MADV_DONTFORK);
    }
    ::mlock2(base_, bytes_, 0);  // Sanitizers make mlock do nothing.
}

LockedPages::~LockedPages() {
    if (base_ != MAP_FAILED && owner_ == ::getpid()) ::munmap(base_, bytes_);
}

std::vector<Bytes> find_unreadable(const std::byte* begin, uint64_t length) {
    std::vector<Bytes> found;
    if (length == 0) return found;
    const uintptr_t in_page = system_page_bytes() - 1;
    const uintptr_t first = reinterpret_cast<uintptr_t>(begin) & ~in_page;
    search(first, (reinterpret_cast<uintptr_t>(begin) + length + in_page) & ~in_page, found);
    return found;
}

void read_ahead(const std::byte* from, uint64_t length) {
    constexpr uint64_t kRequestBytes = uint64_t{128} << 10;
    const uint64_t into_page = reinterpret_cast<uintptr_t>(from) % system_page_bytes();
    auto* const page = const_cast<std::byte*>(from - into_page);
    for (uint64_t at = 0; at < into_page + length; at += kRequestBytes)
        ::madvise(page + at, std::min(kRequestBytes, into_page + length - at), MADV_WILLNEED);
}

std::vector<Bytes> read_ahead_and_probe(const std::byte* from, uint64_t length) {
    if (length > system_page_bytes()) read_ahead(from, length);
    return find_unreadable(from, length);
}

bool make_writable(const std::byte* begin, uint64_t length) {
    const auto address = reinterpret_cast<uintptr_t>(begin);
    const uint64_t into_page = address % system_page_bytes();
    return !would_populate_for_ever(address - into_page, into_page + length) &&
           !fails_to_populate(address - into_page, into_page + length, kPopulateWrite);
}

bool prefault(std::byte* begin, size_t length) {
    if (length == 0) return true;
    if (!make_writable(begin, length)) return false;
    const auto first = reinterpret_cast<uintptr_t>(begin) & ~(uintptr_t{system_page_bytes()} - 1);
    const uintptr_t end = reinterpret_cast<uintptr_t>(begin) + length;
    // Where a hypervisor hands out zeroed pages the kernel may spare itself writing zeros: then the
    // first touch costs 20 us a page. Adding nothing cannot undo what another thread stores there.
    for (uintptr_t page = first; page < end; page += system_page_bytes())
        std::atomic_ref(*reinterpret_cast<uint64_t*>(page)).fetch_add(0, std::memory_order_relaxed);
    return true;
}

// Sanitizers make munlock do nothing.
void unlock_if_locked(Bytes mapping) {
    if (is_locked(mapping.data())) ::syscall(SYS_munlock, mapping.data(), mapping.size());
}

void unmap_pages(const std::byte* begin, uint64_t length) {
    const uint64_t into_page = reinterpret_cast<uintptr_t>(begin) % system_page_bytes();
    ::madvise(const_cast<std::byte*>(begin - into_page), into_page + length, MADV_DONTNEED);
}

}  // namespace cinnabar::os

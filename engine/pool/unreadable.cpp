// Finding pages that cannot be read, without reading them.
#include <sys/mman.h>

#include <algorithm>
#include <cerrno>
#include <cstdint>

#include "base/system_page.hpp"
#include "pool/pool.hpp"

namespace cinnabar::pool {

namespace {

constexpr int kPopulateRead = 22;  // MADV_POPULATE_READ, which older headers lack
#ifdef MADV_POPULATE_READ
static_assert(kPopulateRead == MADV_POPULATE_READ);
#endif

// The system would raise SIGBUS (EFAULT) or knows the page to be poisoned (EHWPOISON). Any other
// failure says nothing about the medium.
bool is_unreadable(uintptr_t page, uint64_t length) {
    int number = 0;
    do {
        number = ::madvise(reinterpret_cast<void*>(page), length, kPopulateRead) == 0 ? 0 : errno;
    } while (number == EINTR || number == EAGAIN);
    return number == EFAULT || number == EHWPOISON;
}

// Halves a range in which something cannot be read, down to pages.
void search(uintptr_t begin, uintptr_t end, std::vector<Bytes>& found) {
    if (!is_unreadable(begin, end - begin)) return;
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

}  // namespace

std::vector<Bytes> find_unreadable(const std::byte* begin, uint64_t length) {
    std::vector<Bytes> found;
    if (length == 0) return found;
    const uintptr_t in_page = system_page_bytes() - 1;
    const uintptr_t first = reinterpret_cast<uintptr_t>(begin) & ~in_page;
    search(first, (reinterpret_cast<uintptr_t>(begin) + length + in_page) & ~in_page, found);
    return found;
}

std::vector<Bytes> read_ahead_and_probe(const std::byte* from, uint64_t length) {
    constexpr uint64_t kRequestBytes = uint64_t{128} << 10;
    const uint64_t into_page = reinterpret_cast<uintptr_t>(from) % system_page_bytes();
    auto* const page = const_cast<std::byte*>(from - into_page);
    if (length > system_page_bytes())
        for (uint64_t at = 0; at < into_page + length; at += kRequestBytes)
            ::madvise(page + at, std::min(kRequestBytes, into_page + length - at), MADV_WILLNEED);
    return find_unreadable(from, length);
}

Result<void> check_catalogue_readable(const Space& space, const std::string& pool_name) {
    const auto lost = find_unreadable(reinterpret_cast<const std::byte*>(space.catalogue),
                                      sizeof(format::Catalogue));
    if (lost.empty()) return {};
    const uint64_t at = space.offset_of(lost.front().data());
    const uint64_t length = lost.front().size();
    return fail({Errc::corrupt,
                 pool_name + " is corrupt: its catalogue cannot be read (bytes " +
                     std::to_string(at) + " to " + std::to_string(at + length) +
                     "); restore it from a backup",
                 std::nullopt, ByteRange{at, length}});
}

}  // namespace cinnabar::pool

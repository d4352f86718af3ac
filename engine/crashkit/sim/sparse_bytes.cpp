#include "crashkit/sim/sparse_bytes.hpp"

#include <linux/magic.h>
#include <sys/mman.h>
#include <sys/statfs.h>
#include <unistd.h>

#include <array>
#include <cerrno>
#include <new>
#include <optional>

#include "base/check.hpp"
#include "base/crc32c.hpp"
#include "os/system_call.hpp"

namespace cinnabar::sim {

namespace {

using format::kPageBytes;

constexpr std::array<std::byte, kPageBytes> kZeroPage = {};

uint64_t pages_for(uint64_t bytes) {
    return (bytes + kPageBytes - 1) / kPageBytes;
}

// The product of two polynomials modulo that of CRC32C. The highest bit is the constant term.
constexpr uint32_t crc_product(uint32_t left, uint32_t right) {
    constexpr uint32_t kPolynomial = 0x82F63B78;
    uint32_t product = 0;
    for (; left != 0; left <<= 1) {
        if (left >> 31 != 0) product ^= right;
        right = right >> 1 ^ (right % 2 == 1 ? kPolynomial : 0);
    }
    return product;
}

// A zero byte multiplies the checksum by x^8. Entry N is the factor for 2^N of them.
constexpr std::array<uint32_t, 64> kFactorsOfZeros = [] {
    std::array<uint32_t, 64> factors = {uint32_t{1} << (31 - 8)};
    for (size_t bit = 1; bit < factors.size(); ++bit)
        factors[bit] = crc_product(factors[bit - 1], factors[bit - 1]);
    return factors;
}();

uint32_t crc32c_of_zeros(uint32_t seed, uint64_t length) {
    for (size_t bit = 0; length != 0; ++bit, length /= 2)
        if (length % 2 == 1) seed = crc_product(seed, kFactorsOfZeros[bit]);
    return seed;
}

// Another file system may answer without regard to the dirty pages of a mapping, as FUSE can.
bool reports_mapped_stores(int file) {
    struct statfs status = {};
    return ::fstatfs(file, &status) == 0 &&
           (status.f_type == TMPFS_MAGIC || status.f_type == EXT4_SUPER_MAGIC);
}

std::optional<RangeSet> seek_data_pages(int file, uint64_t bytes) {
    RangeSet pages;
    for (uint64_t at = 0; at < bytes;) {
        const off_t data = ::lseek(file, static_cast<off_t>(at), SEEK_DATA);
        if (data < 0) return errno == ENXIO ? std::optional(std::move(pages)) : std::nullopt;
        const off_t hole = ::lseek(file, data, SEEK_HOLE);
        if (data < static_cast<off_t>(at) || hole <= data) return std::nullopt;
        at = static_cast<uint64_t>(hole);
        pages.add(static_cast<uint64_t>(data) / kPageBytes, pages_for(std::min(at, bytes)));
    }
    return pages;
}

}  // namespace

RangeSet all_pages(uint64_t bytes) {
    return {0, pages_for(bytes)};
}

RangeSet data_pages_of(int file, uint64_t bytes) {
    const int error = errno;
    std::optional<RangeSet> pages;
    if (const off_t position = reports_mapped_stores(file) ? ::lseek(file, 0, SEEK_CUR) : -1;
        position >= 0) {
        pages = seek_data_pages(file, bytes);
        ::lseek(file, position, SEEK_SET);
    }
    errno = error;
    return pages ? std::move(*pages) : all_pages(bytes);
}

bool is_zero(Bytes page) {
    CNB_CHECK(page.size() <= kPageBytes, {"bytes", page.size()});
    return std::memcmp(page.data(), kZeroPage.data(), page.size()) == 0;
}

Bytes SparseView::page_at(uint64_t offset) const {
    CNB_CHECK(offset % kPageBytes == 0 && offset < size(), {"offset", offset}, {"size", size()});
    return {pages_.contains(offset / kPageBytes) ? &bytes_[offset] : kZeroPage.data(),
            std::min<uint64_t>(kPageBytes, size() - offset)};
}

uint32_t SparseView::checksum(uint32_t seed) const {
    uint64_t done = 0;
    for_each_page(pages_, [&](uint64_t offset, Bytes page) {
        seed = crc32c(crc32c_of_zeros(seed, offset - done), page.data(), page.size());
        done = offset + page.size();
    });
    return crc32c_of_zeros(seed, size() - done);
}

// The recorder uses this class within a workload, where mmap and munmap are replaced and take
// locks.
SparseBytes::SparseBytes(uint64_t size) {
    if (size == 0) return;
    const auto length = static_cast<long>(size);
    const long address = os::direct_system_call(
        SYS_mmap,
        {0, length, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0});
    if (address == -1) throw std::bad_alloc();
    owned_ = {reinterpret_cast<std::byte*>(address), Unmap{size}};
    view_.bytes_ = bytes_ = {owned_.get(), size};
    // With huge pages, each scattered store would take 2 MiB.
    const int error = errno;
    os::direct_system_call(SYS_madvise, {address, length, MADV_NOHUGEPAGE});
    errno = error;
}

void SparseBytes::Unmap::operator()(std::byte* memory) const {
    os::direct_system_call(SYS_munmap, {reinterpret_cast<long>(memory), static_cast<long>(size)});
}

SparseBytes SparseBytes::in(std::span<std::byte> zeros) {
    SparseBytes borrowed;
    borrowed.view_.bytes_ = borrowed.bytes_ = zeros;
    return borrowed;
}

void SparseBytes::add_pages(uint64_t offset, uint64_t length) {
    CNB_CHECK(offset <= size() && length <= size() - offset, {"offset", offset},
              {"length", length});
    if (length > 0) view_.pages_.add(offset / kPageBytes, pages_for(offset + length));
}

void SparseBytes::write(uint64_t offset, Bytes bytes) {
    add_pages(offset, bytes.size());
    if (!bytes.empty()) std::memcpy(&bytes_[offset], bytes.data(), bytes.size());
}

void SparseBytes::assign(const SparseView& content) {
    view_.for_each_page(view_.pages_, [&](uint64_t offset, Bytes page) {
        if (offset + page.size() > content.size() || !content.pages_.contains(offset / kPageBytes))
            std::memset(&bytes_[offset], 0, page.size());
    });
    view_.pages_ = {};
    const uint64_t common = std::min(size(), content.size());
    for (const auto& [first, end] : content.pages_.within(0, pages_for(common))) {
        const uint64_t offset = first * kPageBytes;
        write(offset, content.bytes_.subspan(offset, std::min(end * kPageBytes, common) - offset));
    }
}

}  // namespace cinnabar::sim

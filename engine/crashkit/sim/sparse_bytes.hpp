// The content of a pool, together with the set of its pages that may hold data. All other pages are
// holes: they count as zeros and are never read, because reading a hole through a mapping of a file
// in memory allocates it. So a copy, a comparison or a checksum costs what was written to the pool,
// and not its size. A page of the set may hold zeros too. Pages have format::kPageBytes.
#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <cstring>
#include <memory>
#include <span>

#include "cinnabar/types.hpp"
#include "crashkit/sim/range_set.hpp"
#include "format/layout.hpp"

namespace cinnabar::sim {

// The numbers of all pages of so many bytes.
RangeSet all_pages(uint64_t bytes);

// The pages that may hold data among the first `bytes` of a file. These are all of them, unless the
// file system is known to report a store through a mapping as data at once. It keeps errno, and it
// moves the descriptor's position only during the call.
RangeSet data_pages_of(int file, uint64_t bytes);

// It does not own the bytes. Their last page may be short.
class SparseView {
  public:
    explicit SparseView(Bytes bytes) : bytes_(bytes), pages_(all_pages(bytes.size())) {}
    SparseView(Bytes bytes, RangeSet pages) : bytes_(bytes), pages_(std::move(pages)) {}

    Bytes bytes() const { return bytes_; }
    uint64_t size() const { return bytes_.size(); }
    const RangeSet& pages() const { return pages_; }

    // The content of the page at this offset. For a hole it returns zeros that are stored
    // elsewhere.
    Bytes page_at(uint64_t offset) const;
    // Calls `visit` with the offset and the content of these pages, as far as they exist.
    void for_each_page(const RangeSet& pages, const auto& visit) const {
        for (const auto& [first, end] : pages)
            for (uint64_t at = first * format::kPageBytes;
                 at < std::min(end * format::kPageBytes, size()); at += format::kPageBytes)
                visit(at, page_at(at));
    }
    // The same for the pages that differ in `other`, which has the same size.
    void for_each_difference(const SparseView& other, const auto& visit) const {
        RangeSet pages = pages_;
        pages.add(other.pages_);
        for_each_page(pages, [&](uint64_t offset, Bytes page) {
            if (std::memcmp(page.data(), other.page_at(offset).data(), page.size()) != 0)
                visit(offset, page);
        });
    }
    // It equals crc32c() of all bytes.
    uint32_t checksum(uint32_t seed) const;

  private:
    friend class SparseBytes;

    Bytes bytes_;
    RangeSet pages_;
};

bool is_zero(Bytes page);

// Writable memory that keeps its set of pages. Its holes do hold zeros.
class SparseBytes {
  public:
    SparseBytes() = default;
    // These two reserve only address space for the holes, and throw std::bad_alloc without it.
    explicit SparseBytes(uint64_t size);
    explicit SparseBytes(const SparseView& content) : SparseBytes(content.size()) {
        assign(content);
    }
    // Uses the caller's memory, which must hold zeros and outlive the result.
    static SparseBytes in(std::span<std::byte> zeros);

    const SparseView& view() const { return view_; }
    uint64_t size() const { return view_.size(); }
    // A caller that stores there calls add_pages() for the range.
    std::span<std::byte> bytes() const { return bytes_; }
    void add_pages(uint64_t offset, uint64_t length);

    void write(uint64_t offset, Bytes bytes);
    // Content of another size is cut, or filled up with zeros.
    void assign(const SparseView& content);

  private:
    struct Unmap {
        uint64_t size;
        void operator()(std::byte* memory) const;
    };

    std::unique_ptr<std::byte, Unmap> owned_{nullptr, Unmap{0}};
    std::span<std::byte> bytes_;
    SparseView view_{Bytes()};
};

}  // namespace cinnabar::sim

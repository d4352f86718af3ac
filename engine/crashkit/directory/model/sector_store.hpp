// The distinct sector contents of a recording. A file's content is a sorted list of references to
// them, in which a missing sector holds zeros.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "crashkit/directory/model/unforked.hpp"

namespace cinnabar::crash::directory {

using ContentId = uint32_t;  // Zero is a sector of zeros.

struct Sector {
    uint64_t number = 0;
    ContentId content = 0;

    friend bool operator==(const Sector&, const Sector&) = default;
};
using Sectors = UnforkedVector<Sector>;

// The sectors from `first` up to, and excluding, `end`.
struct SectorRange {
    uint64_t first = 0;
    uint64_t end = UINT64_MAX;

    bool contains(uint64_t number) const { return first <= number && number < end; }
};

std::span<const Sector> sectors_in(std::span<const Sector> sectors, SectorRange range);
ContentId content_in(std::span<const Sector> sectors, uint64_t number);
// Both are sorted. Of several sectors with one number, the last of `newer` is taken.
Sectors overlaid(std::span<const Sector> older, std::span<const Sector> newer);

// A forked child must neither use nor destroy it.
class SectorStore {
  public:
    explicit SectorStore(uint64_t sector_bytes);
    SectorStore(SectorStore&& other) noexcept;
    ~SectorStore();

    uint64_t sector_bytes() const { return zeros_.size(); }
    // The number of sectors that a file of this size has.
    uint64_t count_for(uint64_t bytes) const;
    SectorRange range_of(uint64_t offset, uint64_t length) const;

    ContentId add(std::string_view sector);
    // Adds the first bytes of this content, followed by zeros.
    ContentId add_prefix(ContentId content, size_t length);
    std::string_view operator[](ContentId content) const { return contents_[content]; }
    size_t size() const { return added_; }
    // The content with zeros from byte `length` on. A crash state can need one that was never
    // recorded, and size() does not count those. Nothing may be added after this call.
    ContentId truncated(ContentId content, size_t length) const;

    // Reads the range of an open file of `size` bytes, and calls `differs` with each sector that
    // is not as `expected` says, padded with zeros. It skips holes. Throws Error.
    using Differs = std::function<void(uint64_t number, std::string_view bytes)>;
    void compare(int file, uint64_t size, SectorRange range, std::span<const Sector> expected,
                 const Differs& differs) const;

  private:
    struct Memory;

    ContentId intern(std::string_view sector) const;

    std::vector<char> zeros_;
    std::unique_ptr<Memory> memory_;
    mutable UnforkedVector<std::string_view> contents_;
    size_t added_ = 1;
};

}  // namespace cinnabar::crash::directory

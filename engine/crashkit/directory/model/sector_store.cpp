#include "crashkit/directory/model/sector_store.hpp"

#include <unistd.h>

#include <algorithm>
#include <memory_resource>
#include <unordered_map>

#include "base/check.hpp"
#include "crashkit/trace/failures.hpp"
#include "os/file.hpp"

namespace cinnabar::crash::directory {

namespace {

constexpr uint64_t kReadBytes = uint64_t{256} << 10;

}  // namespace

struct SectorStore::Memory {
    class UnforkedPages final : public std::pmr::memory_resource {
        void* do_allocate(size_t bytes, size_t) override {
            return Unforked<char>().allocate(bytes);
        }
        void do_deallocate(void* at, size_t bytes, size_t) override {
            Unforked<char>().deallocate(static_cast<char*>(at), bytes);
        }
        bool do_is_equal(const memory_resource& other) const noexcept override {
            return this == &other;
        }
    };

    UnforkedPages pages;
    std::pmr::monotonic_buffer_resource arena{Unforked<char>::kMappedBytes, &pages};
    std::pmr::unordered_map<std::string_view, ContentId> ids{&arena};
};

std::span<const Sector> sectors_in(std::span<const Sector> sectors, SectorRange range) {
    const auto first = std::ranges::lower_bound(sectors, range.first, {}, &Sector::number);
    return {first, std::ranges::lower_bound(first, sectors.end(), range.end, {}, &Sector::number)};
}

Sectors overlaid(std::span<const Sector> older, std::span<const Sector> newer) {
    Sectors all;
    all.reserve(older.size() + newer.size());
    std::ranges::merge(older, newer, std::back_inserter(all), {}, &Sector::number, &Sector::number);
    const auto same_number = [](const Sector& one, const Sector& other) {
        return one.number == other.number;
    };
    all.erase(all.begin(), std::unique(all.rbegin(), all.rend(), same_number).base());
    return all;
}

ContentId content_in(std::span<const Sector> sectors, uint64_t number) {
    const auto found = sectors_in(sectors, {number, number + 1});
    return found.empty() ? 0 : found[0].content;
}

SectorStore::SectorStore(uint64_t sector_bytes)
    : zeros_(sector_bytes),
      memory_(std::make_unique<Memory>()),
      contents_{{zeros_.data(), zeros_.size()}} {}

SectorStore::SectorStore(SectorStore&& other) noexcept = default;
SectorStore::~SectorStore() = default;

uint64_t SectorStore::count_for(uint64_t bytes) const {
    return bytes / sector_bytes() + (bytes % sector_bytes() != 0 ? 1 : 0);
}

SectorRange SectorStore::range_of(uint64_t offset, uint64_t length) const {
    return {offset / sector_bytes(), count_for(offset + std::min(length, UINT64_MAX - offset))};
}

ContentId SectorStore::add_prefix(ContentId content, size_t length) {
    std::string bytes(contents_[content].substr(0, length));
    bytes.resize(sector_bytes());
    return add(bytes);
}

ContentId SectorStore::add(std::string_view sector) {
    CNB_CHECK(added_ == contents_.size());
    const ContentId id = intern(sector);
    added_ = contents_.size();
    return id;
}

ContentId SectorStore::truncated(ContentId content, size_t length) const {
    return intern(
        std::string(contents_[content].substr(0, length)).append(sector_bytes() - length, '\0'));
}

ContentId SectorStore::intern(std::string_view sector) const {
    if (sector == contents_[0]) return 0;
    if (const auto known = memory_->ids.find(sector); known != memory_->ids.end())
        return known->second;
    auto* copy = static_cast<char*>(memory_->arena.allocate(sector.size(), 1));
    sector.copy(copy, sector.size());
    const auto id = static_cast<ContentId>(contents_.size());
    memory_->ids.emplace(contents_.emplace_back(copy, sector.size()), id);
    return id;
}

void SectorStore::compare(int file, uint64_t size, SectorRange range,
                          std::span<const Sector> expected, const Differs& differs) const {
    const uint64_t unit = sector_bytes(), end = std::min(range.end, count_for(size));
    auto next = expected.begin();
    const auto check = [&](uint64_t number, std::string_view bytes) {
        const bool is_listed = next != expected.end() && next->number == number;
        const std::string_view wanted = (*this)[is_listed ? (next++)->content : 0];
        const size_t length = std::min(unit, size - number * unit);
        if (bytes.substr(0, length) != wanted.substr(0, length)) differs(number, bytes);
    };
    std::string buffer;
    for (uint64_t at = range.first; at < end;) {
        // A file system without SEEK_DATA reports data everywhere, or fails with EINVAL.
        const off_t data = ::lseek(file, static_cast<off_t>(at * unit), SEEK_DATA);
        if (data >= 0) at = std::min(end, static_cast<uint64_t>(data) / unit);
        if (data < 0 && errno == ENXIO) at = end;
        while (next != expected.end() && next->number < at) check(next->number, contents_[0]);
        buffer.resize(std::min(end - at, kReadBytes / unit) * unit);
        const auto read =
            os::File(file, {}).read(at * unit, std::as_writable_bytes(std::span(buffer)));
        if (!read) throw_system_error("cannot read a file of the directory");
        std::ranges::fill(std::span(buffer).subspan(*read), '\0');
        for (size_t done = 0; done < buffer.size(); done += unit)
            check(at++, std::string_view(buffer).substr(done, unit));
    }
}

}  // namespace cinnabar::crash::directory

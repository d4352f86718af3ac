#include "os/reload.hpp"

#include <sys/resource.h>

#include <algorithm>
#include <array>
#include <cstring>
#include <memory>
#include <utility>

#include "base/system_page.hpp"
#include "os/file_system.hpp"
#include "os/sync_owner.hpp"

namespace cinnabar::os {

namespace {

// A multiple of every page size and block size.
constexpr uint64_t kAlignmentBytes = uint64_t{64} << 10;

// With pages of 4 KiB, no folio of the page cache is larger.
constexpr uint64_t kFolioBytesMax = uint64_t{2} << 20;

struct alignas(kAlignmentBytes) Piece {
    std::array<std::byte, 4 * kAlignmentBytes> bytes;
};

// Lets the descriptor bypass the cache while this object exists, if its file system can do that.
class DirectIo {
  public:
    explicit DirectIo(const File& file)
        : descriptor_(file.descriptor()),
          flags_(::fcntl(descriptor_, F_GETFL)),
          is_direct_(::fcntl(descriptor_, F_SETFL, flags_ | O_DIRECT) == 0) {}
    DirectIo(const DirectIo&) = delete;
    DirectIo& operator=(const DirectIo&) = delete;
    ~DirectIo() { ::fcntl(descriptor_, F_SETFL, flags_); }

    bool is_direct() const { return is_direct_; }

  private:
    const int descriptor_;
    const int flags_;
    const bool is_direct_;
};

// While it exists, a read of the descriptor reads no other pages.
class NoReadAhead {
  public:
    explicit NoReadAhead(const File& file) : descriptor_(file.descriptor()) {
        ::posix_fadvise(descriptor_, 0, 0, POSIX_FADV_RANDOM);
    }
    NoReadAhead(const NoReadAhead&) = delete;
    NoReadAhead& operator=(const NoReadAhead&) = delete;
    ~NoReadAhead() { ::posix_fadvise(descriptor_, 0, 0, POSIX_FADV_NORMAL); }

  private:
    const int descriptor_;
};

uint64_t rounded_up(uint64_t bytes) {
    return whole_pages_of(bytes + system_page_bytes() - 1);
}

// A direct write takes its pages out of the cache, even mapped ones. It cannot end within a
// block, so the partial page at the end of a file goes through the cache.
Result<void> write_past_cache(const File& file, uint64_t offset, Bytes bytes) {
    const uint64_t whole = whole_pages_of(bytes.size());
    if (whole != 0) {
        const DirectIo direct(file);
        if (auto done = file.write(offset, bytes.first(whole)); !done) return done;
    }
    if (whole == bytes.size()) return {};
    return file.write(offset + whole, bytes.subspan(whole));
}

// A range whose pages are written even if they equal the device.
struct RequiredRange {
    uint64_t begin = 0;
    uint64_t end = 0;
    bool is_delayed = false;
};

// A page of zeros over a reserved block equals the device even if its write-back has failed.
// SEEK_DATA finds the reserved blocks that have a page in the cache.
Result<void> add_cached_pages(const File& file, const Extent& reserved,
                              std::vector<RequiredRange>& ranges) {
    for (auto at = static_cast<off_t>(reserved.begin); std::cmp_less(at, reserved.end);) {
        const off_t data = ::lseek(file.descriptor(), at, SEEK_DATA);
        if ((data < 0 && errno == ENXIO) || std::cmp_greater_equal(data, reserved.end)) break;
        at = data < 0 ? data : ::lseek(file.descriptor(), data, SEEK_HOLE);
        if (at < 0) return failed_to("examine", file.path());
        ranges.push_back(
            {static_cast<uint64_t>(data), std::min(static_cast<uint64_t>(at), reserved.end)});
    }
    return {};
}

// Writes pages of the cache to the device again.
//
// A direct write drops a whole folio, whose other pages may have failed too. So all writes go
// through a window: an aligned range that holds whole folios, and is read before its first write.
class Rewriter {
  public:
    explicit Rewriter(const File& file) : file_(file), no_read_ahead_(file) {}

    Result<void> rewrite_different(uint64_t begin, uint64_t end) {
        end = std::min(end, file_bytes_);
        for (uint64_t at = begin; at < end;) {
            const uint64_t window_end = window_of(at) + kFolioBytesMax;
            const auto cached = std::span(cached_->bytes)
                                    .first(std::min({sizeof(Piece), end - at, window_end - at}));
            if (file_.read(at, cached) == cached.size() && is_on_device(at, cached)) {
                at += cached.size();
                continue;
            }
            read_window(window_of(at));
            if (auto done = write_window(); !done) return done;
            at = window_end;
        }
        return sync();
    }

    // The ranges are in ascending order.
    Result<void> rewrite_required(const std::vector<RequiredRange>& ranges) {
        for (const RequiredRange& range : ranges) {
            for (uint64_t at = whole_pages_of(range.begin); at < std::min(range.end, file_bytes_);
                 at += page_bytes_) {
                if (pages_.empty() || window_of(at) != window_begin_) {
                    if (auto done = write_window(); !done) return done;
                    read_window(window_of(at));
                }
                require((at - window_begin_) / page_bytes_, range.is_delayed);
            }
        }
        return write_window().and_then([&] { return sync(); });
    }

  private:
    // A page that cannot be read has left the cache, and its readers will get the error.
    enum class Page : uint8_t { unreadable, written_if_different, required };

    static uint64_t window_of(uint64_t offset) { return offset / kFolioBytesMax * kFolioBytesMax; }

    std::span<std::byte> bytes_of(size_t first_page, size_t pages) {
        const uint64_t offset = first_page * page_bytes_;
        return std::as_writable_bytes(std::span(window_))
            .subspan(offset, std::min(pages * page_bytes_, file_bytes_ - window_begin_ - offset));
    }

    void read_window(uint64_t begin) {
        window_.resize(kFolioBytesMax / sizeof(Piece));
        window_begin_ = begin;
        pages_.assign(rounded_up(std::min(kFolioBytesMax, file_bytes_ - begin)) / page_bytes_,
                      Page::written_if_different);
        const auto read = [&](size_t first, size_t count) {
            const auto bytes = bytes_of(first, count);
            return file_.read(begin + first * page_bytes_, bytes) == bytes.size();
        };
        if (read(0, pages_.size())) return;
        for (size_t page = 0; page < pages_.size(); ++page)
            if (!read(page, 1)) pages_[page] = Page::unreadable;
    }

    // If the first write of a reserved block fails, ext4 of Linux 7.3 goes on listing the block as
    // delayed, and fails every read of it until it is written or the file system is mounted again.
    void require(size_t page, bool is_delayed) {
        if (pages_[page] == Page::unreadable) {
            if (!is_delayed) return;
            std::ranges::fill(bytes_of(page, 1), std::byte{0});
        }
        pages_[page] = Page::required;
    }

    // Afterwards there is no window.
    Result<void> write_window() {
        const std::vector<Page> pages = std::exchange(pages_, {});
        const size_t pages_max = sizeof(Piece) / page_bytes_;
        for (size_t first = 0, end = 0; first < pages.size(); first = end) {
            const Page kind = pages[first];
            while (end < pages.size() && end - first < pages_max && pages[end] == kind) ++end;
            const uint64_t offset = window_begin_ + first * page_bytes_;
            const Bytes bytes = bytes_of(first, end - first);
            if (kind == Page::unreadable) continue;
            if (kind == Page::written_if_different && is_on_device(offset, bytes)) continue;
            has_written_ = true;
            if (auto done = write_past_cache(file_, offset, bytes); !done) return done;
        }
        return {};
    }

    bool is_on_device(uint64_t offset, Bytes bytes) const {
        const DirectIo direct(file_);
        return direct.is_direct() &&
               ::pread(file_.descriptor(), stored_->bytes.data(), rounded_up(bytes.size()),
                       static_cast<off_t>(offset)) == std::ssize(bytes) &&
               std::memcmp(stored_->bytes.data(), bytes.data(), bytes.size()) == 0;
    }

    Result<void> sync() const { return has_written_ ? file_.sync() : Result<void>(); }

    const File& file_;
    const NoReadAhead no_read_ahead_;
    const uint64_t file_bytes_ = file_.size();
    const uint64_t page_bytes_ = system_page_bytes();
    const std::unique_ptr<Piece> cached_ = std::make_unique_for_overwrite<Piece>();
    const std::unique_ptr<Piece> stored_ = std::make_unique_for_overwrite<Piece>();
    uint64_t window_begin_ = 0;
    std::vector<Piece> window_;
    std::vector<Page> pages_;  // Those of the window.
    bool has_written_ = false;
};

}  // namespace

Reload::Reload(File file)
    : file_(std::move(file)), is_settled_(rounded_up(file_.size()) / system_page_bytes()) {}

Result<std::unique_ptr<Reload>> Reload::begin(const File& file) {
    if (file_system_of(file.descriptor()).is_in_memory()) return nullptr;
    if (auto synced = file.syncs()->sync_past_old_errors(); !synced)
        return fail(std::move(synced.error()));
    file.syncs()->drop_cache({});
    std::unique_ptr<Reload> reload(new Reload(file));
    const auto extents = extents_of(file, {0, file.size()});
    if (!extents && !lists_no_extents(errno)) return failed_to("examine", file.path());
    return reload->settle_reserved_blocks(extents.value_or(std::vector<Extent>())).map([&] {
        return std::move(reload);
    });
}

// On btrfs, SEEK_DATA does not show the cached pages of reserved blocks. All ranges are listed
// before the first is rewritten, because that changes which pages are in the cache.
Result<void> Reload::settle_reserved_blocks(const std::vector<Extent>& extents) {
    const bool finds_all = !file_system_of(file_.descriptor()).copies_on_write;
    std::vector<RequiredRange> ranges;
    for (const Extent& extent : extents) {
        if (!extent.is_delayed && !extent.is_unwritten) continue;
        if (extent.is_delayed)
            ranges.push_back({extent.begin, extent.end, true});
        else if (auto done = add_cached_pages(file_, extent, ranges); !done)
            return done;
        if (finds_all) mark_settled(rounded_up(extent.begin), whole_pages_of(extent.end));
    }
    return Rewriter(file_).rewrite_required(ranges);
}

void Reload::mark_settled(uint64_t begin, uint64_t end) {
    const uint64_t page_bytes = system_page_bytes();
    for (uint64_t page = begin / page_bytes; page < end / page_bytes; ++page)
        is_settled_[page] = true;
}

// The advice reads nothing at all for a page that is in the cache. It does not wait, so the reads
// of many segments' headers overlap.
bool Reload::starts_to_read(uint64_t page) const {
    const auto blocks_read = [] {
        rusage usage = {};
        ::getrusage(RUSAGE_THREAD, &usage);
        return usage.ru_inblock;
    };
    const long before = blocks_read();
    ::posix_fadvise(file_.descriptor(), static_cast<off_t>(page * system_page_bytes()), 1,
                    POSIX_FADV_WILLNEED);
    return blocks_read() != before;
}

Result<void> Reload::settle(ByteRange range) {
    const std::lock_guard lock(mutex_);
    const uint64_t page_bytes = system_page_bytes();
    const uint64_t end_of_range = std::min<uint64_t>(
        rounded_up(range.offset_bytes + range.length_bytes) / page_bytes, is_settled_.size());
    for (uint64_t first = range.offset_bytes / page_bytes; first < end_of_range; ++first) {
        uint64_t end = first;
        while (end < end_of_range && !is_settled_[end]) ++end;
        if (end == first) continue;
        if (end > first + 1 || !starts_to_read(first)) {
            auto done = Rewriter(file_).rewrite_different(first * page_bytes, end * page_bytes);
            if (!done) return done;
        }
        mark_settled(first * page_bytes, end * page_bytes);
        first = end;
    }
    return {};
}

Result<void> reload_from_device(const File& file, const std::vector<ByteRange>& ranges) {
    const auto reload = Reload::begin(file);
    if (!reload) return fail(reload.error());
    for (const ByteRange& range : ranges)
        if (auto done = *reload ? (*reload)->settle(range) : Result<void>(); !done) return done;
    return {};
}

}  // namespace cinnabar::os

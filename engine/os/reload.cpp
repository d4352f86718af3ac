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

// Writes pages of the cache to the device again.
class Rewriter {
  public:
    enum class Which : uint8_t { all, different };

    explicit Rewriter(const File& file) : file_(file), no_read_ahead_(file) {}

    Result<void> rewrite(uint64_t begin, uint64_t end, Which which) {
        end = std::min(rounded_up(end), file_bytes_);
        for (uint64_t at = whole_pages_of(begin); at < end; at += sizeof(Piece)) {
            const auto cached = std::span(cached_->bytes).first(std::min(sizeof(Piece), end - at));
            // Pages that cannot be read have left the cache, and their readers will get the error.
            if (file_.read(at, cached) != cached.size()) {
                if (auto done = rewrite_page_by_page(at, at + cached.size(), which); !done)
                    return done;
            } else if (which == Which::all) {
                if (auto done = write(at, cached); !done) return done;
            } else if (!is_on_device(at, cached)) {
                if (auto done = write_with_neighbours(at, cached); !done) return done;
            }
        }
        return {};
    }

    // If the first write of a reserved block fails, ext4 of Linux 7.3 goes on listing the block as
    // delayed, and fails every read of it until it is written or the file system is mounted again.
    Result<void> zero_lost_blocks(const Extent& extent) {
        for (uint64_t at = whole_pages_of(extent.begin); at < extent.end;
             at += system_page_bytes()) {
            const auto page = std::span(cached_->bytes)
                                  .first(std::min<uint64_t>(system_page_bytes(), file_bytes_ - at));
            if (file_.read(at, page)) continue;
            std::ranges::fill(page, std::byte{0});
            if (auto done = write(at, page); !done) return done;
        }
        return {};
    }

    // A page of zeros over a reserved block equals the device even if its write-back has failed.
    // SEEK_DATA finds the reserved blocks that have a page in the cache.
    Result<void> rewrite_cached_pages(const Extent& reserved) {
        for (auto at = static_cast<off_t>(reserved.begin); std::cmp_less(at, reserved.end);) {
            const off_t data = ::lseek(file_.descriptor(), at, SEEK_DATA);
            if ((data < 0 && errno == ENXIO) || std::cmp_greater_equal(data, reserved.end)) break;
            at = data < 0 ? data : ::lseek(file_.descriptor(), data, SEEK_HOLE);
            if (at < 0) return failed_to("examine", file_.path());
            if (auto done = rewrite(static_cast<uint64_t>(data),
                                    std::min(static_cast<uint64_t>(at), reserved.end), Which::all);
                !done)
                return done;
        }
        return {};
    }

    Result<void> finish() const { return has_written_ ? file_.sync() : Result<void>(); }

  private:
    Result<void> rewrite_page_by_page(uint64_t begin, uint64_t end, Which which) {
        for (uint64_t at = begin; end - begin > system_page_bytes() && at < end;
             at += system_page_bytes())
            if (auto done = rewrite(at, at + 1, which); !done) return done;
        return {};
    }

    // A direct write drops a whole folio, whose other pages may have failed too. So they are read
    // before it, and rewritten if they differ.
    Result<void> write_with_neighbours(uint64_t offset, Bytes bytes) {
        const uint64_t begin = offset / kFolioBytesMax * kFolioBytesMax;
        const uint64_t end = ((offset + bytes.size() - 1) / kFolioBytesMax + 1) * kFolioBytesMax;
        const uint64_t length = std::min(end, file_bytes_) - begin;
        std::vector<Piece> pieces((end - begin) / sizeof(Piece));
        const auto around = std::as_writable_bytes(std::span(pieces)).first(length);
        if (file_.read(begin, around) != length) return write(offset, bytes);
        for (uint64_t at = 0; at < length; at += sizeof(Piece)) {
            const Bytes piece = around.subspan(at, std::min(sizeof(Piece), length - at));
            if (is_on_device(begin + at, piece)) continue;
            if (auto done = write(begin + at, piece); !done) return done;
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

    Result<void> write(uint64_t offset, Bytes bytes) {
        has_written_ = true;
        return write_past_cache(file_, offset, bytes);
    }

    const File& file_;
    const NoReadAhead no_read_ahead_;
    const uint64_t file_bytes_ = file_.size();
    const std::unique_ptr<Piece> cached_ = std::make_unique_for_overwrite<Piece>();
    const std::unique_ptr<Piece> stored_ = std::make_unique_for_overwrite<Piece>();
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

// On btrfs, SEEK_DATA does not show the cached pages of reserved blocks.
Result<void> Reload::settle_reserved_blocks(const std::vector<Extent>& extents) {
    const bool finds_all = !file_system_of(file_.descriptor()).copies_on_write;
    Rewriter rewriter(file_);
    for (const Extent& extent : extents) {
        if (!extent.is_delayed && !extent.is_unwritten) continue;
        Result<void> done = extent.is_delayed ? rewriter.zero_lost_blocks(extent) : Result<void>();
        if (done) done = rewriter.rewrite_cached_pages(extent);
        if (!done) return done;
        if (finds_all) mark_settled(rounded_up(extent.begin), whole_pages_of(extent.end));
    }
    return rewriter.finish();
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
            Rewriter rewriter(file_);
            auto done =
                rewriter.rewrite(first * page_bytes, end * page_bytes, Rewriter::Which::different);
            if (done) done = rewriter.finish();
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

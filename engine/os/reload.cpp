#include "os/reload.hpp"

#include <sys/mman.h>

#include <algorithm>
#include <array>
#include <cstring>
#include <memory>
#include <vector>

#include "base/system_page.hpp"
#include "os/extents.hpp"
#include "os/file_system.hpp"
#include "os/sync_owner.hpp"
#include "os/trial.hpp"

namespace cinnabar::os {

namespace {

// A multiple of every page size and block size.
constexpr uint64_t kAlignmentBytes = uint64_t{64} << 10;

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

class Reload {
  public:
    explicit Reload(const File& file)
        : file_(file), file_bytes_(file.size()), page_bytes_(system_page_bytes()) {}

    Result<void> run() {
        if (auto synced = file_.syncs()->sync_past_old_errors(); !synced) return synced;
        file_.syncs()->drop_cache({});
        extents_ = extents_of(file_, {0, file_bytes_}).value_or(std::vector<Extent>());
        if (auto done = zero_lost_blocks(); !done) return done;
        if (auto done = settle_cached_pages(); !done) return done;
        return has_written_ ? file_.sync() : Result<void>();
    }

  private:
    // If the first write of a reserved block fails, ext4 of Linux 7.3 goes on listing the block as
    // delayed, and fails every read of it until it is written or the file system is mounted again.
    Result<void> zero_lost_blocks() {
        for (const Extent& extent : extents_)
            for (uint64_t at = whole_pages_of(extent.begin); extent.is_delayed && at < extent.end;
                 at += page_bytes_) {
                const auto page = std::span(cached_->bytes).first(length_at(at, page_bytes_));
                if (file_.read(at, page)) continue;
                std::ranges::fill(page, std::byte{0});
                if (auto done = write_past_cache(at, page); !done) return done;
            }
        return {};
    }

    // The kernel keeps the pages that a process has mapped, such as a reader of the pool.
    Result<void> settle_cached_pages() {
        constexpr uint64_t kWindowBytes = uint64_t{256} << 20;
        const uint64_t piece_pages = sizeof(Piece) / page_bytes_;
        for (uint64_t window = 0; window < file_bytes_; window += kWindowBytes) {
            const auto cached = cached_pages({window, length_at(window, kWindowBytes)});
            if (!cached) return fail(cached.error());
            for (size_t first = 0, end = 0; first < cached->size();
                 first = std::max(end, first + 1)) {
                for (end = first; end < cached->size() && end - first < piece_pages &&
                                  ((*cached)[end] & 1U) != 0;)
                    ++end;
                if (end == first) continue;
                const uint64_t at = window + first * page_bytes_;
                if (auto done = settle({at, length_at(at, (end - first) * page_bytes_)}); !done)
                    return done;
            }
        }
        return {};
    }

    Result<std::vector<unsigned char>> cached_pages(ByteRange range) const {
        std::vector<unsigned char> cached((range.length_bytes + page_bytes_ - 1) / page_bytes_);
        void* const base = ::mmap(nullptr, range.length_bytes, PROT_NONE, MAP_SHARED,
                                  file_.descriptor(), static_cast<off_t>(range.offset_bytes));
        if (base == MAP_FAILED) return failed_to("map", file_.path());
        if (!has_mincore_ || ::mincore(base, range.length_bytes, cached.data()) != 0)
            std::ranges::fill(cached, 1);
        ::munmap(base, range.length_bytes);
        return cached;
    }

    // A page of zeros over a reserved block equals the device even if its write-back has failed.
    Result<void> settle(ByteRange range) {
        const auto cached = std::span(cached_->bytes).first(range.length_bytes);
        if (file_.read(range.offset_bytes, cached) != cached.size())
            return {};  // The pages have left the cache, and their readers will get this error.
        if (!has_unwritten_blocks(range) && is_on_device(range.offset_bytes, cached)) return {};
        return write_past_cache(range.offset_bytes, cached);
    }

    bool has_unwritten_blocks(ByteRange range) const {
        for (auto extent = std::ranges::upper_bound(extents_, range.offset_bytes, {}, &Extent::end);
             extent != extents_.end() && extent->begin < range.offset_bytes + range.length_bytes;
             ++extent)
            if (extent->is_unwritten || extent->is_delayed) return true;
        return false;
    }

    bool is_on_device(uint64_t offset, Bytes bytes) const {
        const DirectIo direct(file_);
        return direct.is_direct() &&
               ::pread(file_.descriptor(), stored_->bytes.data(), round_up(bytes.size()),
                       static_cast<off_t>(offset)) == std::ssize(bytes) &&
               std::memcmp(stored_->bytes.data(), bytes.data(), bytes.size()) == 0;
    }

    // A direct write takes its pages out of the cache, even mapped ones. It cannot end within a
    // block, so the partial page at the end of a file goes through the cache.
    Result<void> write_past_cache(uint64_t offset, Bytes bytes) {
        has_written_ = true;
        const uint64_t whole = whole_pages_of(bytes.size());
        if (whole != 0) {
            const DirectIo direct(file_);
            if (auto done = file_.write(offset, bytes.first(whole)); !done) return done;
        }
        if (whole == bytes.size()) return {};
        return file_.write(offset + whole, bytes.subspan(whole));
    }

    uint64_t length_at(uint64_t offset, uint64_t most) const {
        return std::min(most, file_bytes_ - offset);
    }
    uint64_t round_up(uint64_t bytes) const { return whole_pages_of(bytes + page_bytes_ - 1); }

    const File& file_;
    const uint64_t file_bytes_;
    const uint64_t page_bytes_;
    const std::unique_ptr<Piece> cached_ = std::make_unique_for_overwrite<Piece>();
    const std::unique_ptr<Piece> stored_ = std::make_unique_for_overwrite<Piece>();
    // Without it, every page is compared with the device.
    const bool has_mincore_ = survives_filter([] { ::mincore(nullptr, 0, nullptr); });
    std::vector<Extent> extents_;
    bool has_written_ = false;
};

}  // namespace

Result<void> reload_from_device(const File& file) {
    if (file_system_of(file.descriptor()).is_in_memory()) return {};
    return Reload(file).run();
}

}  // namespace cinnabar::os

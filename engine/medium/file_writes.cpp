#include "medium/file_writes.hpp"

#include <unistd.h>

#include <algorithm>
#include <array>
#include <cstring>
#include <memory>
#include <new>
#include <utility>

#include "base/crc32c.hpp"
#include "base/system_page.hpp"
#include "base/thread_exit.hpp"
#include "format/frame.hpp"
#include "medium/store_frame.hpp"
#include "os/mapping.hpp"
#include "os/thread.hpp"

namespace cinnabar::medium {

namespace {

// From this payload on, the system call costs less than the faults. So it does for any frame that
// is alone in its sync, and cannot share a fault with others.
constexpr uint64_t kPayloadBytesMin = 4000;

// A small frame this near after a large one, a commit record for example, is likely to lie in a
// large folio. A store through the mapping would have all of that written.
constexpr uint64_t kAfterLargeBytes = 8192;

// A thread that writes no longer frames needs no Staging.
constexpr size_t kOnStackBytes = 1024;

// It holds the largest frame of a default segment and a page, and fits a processor's second-level
// cache.
struct alignas(format::kLineBytes) Staging {
    std::array<std::byte, size_t{320} << 10> bytes;
};

// Copies the header, the parts, and then zeros, a buffer at a time.
class FrameBytes {
  public:
    FrameBytes(const FrameWords& header, std::span<const Bytes> parts)
        : rest_(std::as_bytes(std::span(header.word))), parts_(parts) {}

    void fill(std::span<std::byte> to) {
        while (!to.empty() && (!rest_.empty() || !parts_.empty())) {
            if (rest_.empty()) {
                rest_ = parts_.front();
                parts_ = parts_.subspan(1);
                continue;
            }
            const size_t count = std::min(to.size(), rest_.size());
            std::memcpy(to.data(), rest_.data(), count);
            rest_ = rest_.subspan(count);
            to = to.subspan(count);
        }
        std::ranges::fill(to, std::byte{0});
    }

  private:
    Bytes rest_;
    std::span<const Bytes> parts_;
};

}  // namespace

std::span<std::byte> staging_of_this_thread() {
    static const AtThreadExit owner([](void* staging) { delete static_cast<Staging*>(staging); });
    if (void* const known = owner.get()) return static_cast<Staging*>(known)->bytes;
    std::unique_ptr<Staging> staging(new (std::nothrow) Staging);
    if (!staging || !owner.set(staging.get())) return {};
    return staging.release()->bytes;
}

// The checksum is that of the copy, so it is right even if the caller's buffers change meanwhile.
bool FileWrites::store_frame(std::byte* to, const FrameWords& header, std::span<const Bytes> parts,
                             uint32_t seed, StoreKind kind) {
    uint64_t payload_bytes = 0;
    for (const Bytes& part : parts) payload_bytes += part.size();
    const auto is_just_before = [address = reinterpret_cast<uintptr_t>(to)](const auto& end) {
        return address - end.load(std::memory_order_relaxed) < kAfterLargeBytes;
    };
    const bool is_alone = count_frame();
    const uint64_t length = format::padded_bytes(payload_bytes);
    if (!is_alone && kind == StoreKind::cached && payload_bytes < kPayloadBytesMin &&
        std::ranges::none_of(last_large_ends_, is_just_before))
        return !make_writable(to, length);
    const Target target = target_of(to, length);
    if (target.cache == nullptr) return !make_writable(to, length);
    alignas(format::kLineBytes) std::array<std::byte, kOnStackBytes> on_stack;
    const auto staging = length <= on_stack.size() ? on_stack : staging_of_this_thread();
    if (staging.empty()) return !make_writable(to, length);

    prepare_large_write(target, to, length);
    if (length <= staging.size()) {
        medium::store_frame(staging.data(), header, parts, seed, StoreKind::cached);
        write(target, 0, staging.first(length));
        return true;
    }
    FrameBytes frame(header, parts);
    uint32_t checksum = seed;
    for (uint64_t at = 0; at < length; at += staging.size()) {
        const auto piece = staging.first(std::min(staging.size(), length - at));
        frame.fill(piece);
        checksum = crc32c(checksum, piece.data(), piece.size());
        write(target, at, piece);
    }
    write(target, kHoleAt, std::as_bytes(std::span(&checksum, 1)));
    return true;
}

bool FileWrites::copy(std::byte* to, Bytes from) {
    const Target target = target_of(to, from.size());
    if (target.cache == nullptr) return !make_writable(to, from.size());
    prepare_large_write(target, to, from.size());
    write(target, 0, from);
    return true;
}

void FileWrites::prepare_large_write(const Target& target, const std::byte* to, uint64_t length) {
    if (length < kLargeWriteBytes) return;
    target.cache->make_way(to, length);
    // The write may end with zeros, which the next frame replaces.
    last_large_ends_[next_large_++ % last_large_ends_.size()].store(
        whole_pages_of(reinterpret_cast<uintptr_t>(to) + length - 1), std::memory_order_relaxed);
}

bool FileWrites::make_writable(const std::byte* to, uint64_t length) {
    const auto begin = reinterpret_cast<uintptr_t>(to);
    const uintptr_t first = begin / format::kPageBytes;
    const uintptr_t last = (begin + length - 1) / format::kPageBytes;
    const auto known = [this](uintptr_t page) -> std::atomic<uintptr_t>& {
        return writable_pages_[page % writable_pages_.size()];
    };
    if (last - first <= 1 && known(first).load(std::memory_order_relaxed) == first &&
        known(last).load(std::memory_order_relaxed) == last)
        return true;
    if (!os::make_writable(to, length)) {
        record_failure(
            "cannot store to a page of the pool: its device fails or is full, its file system has "
            "shut down, or the file was truncated");
        return false;
    }
    known(first).store(first, std::memory_order_relaxed);
    known(last).store(last, std::memory_order_relaxed);
    return true;
}

// Each file has a copy of a frame. Concurrent writers may miscount, which only changes the path.
bool FileWrites::count_frame() {
    const size_t earlier = frames_since_sync_.load(std::memory_order_relaxed);
    if (earlier <= caches_.size()) frames_since_sync_.store(earlier + 1, std::memory_order_relaxed);
    return earlier < caches_.size() && has_one_frame_per_sync();
}

void FileWrites::note_sync() {
    if (const size_t frames = frames_since_sync_.exchange(0, std::memory_order_relaxed);
        frames != 0)
        had_one_frame_.store(frames <= caches_.size(), std::memory_order_relaxed);
    for (std::atomic<uintptr_t>& known : writable_pages_) known.store(0, std::memory_order_relaxed);
}

Result<void> FileWrites::status() const {
    return has_failed_.load() ? Result<void>(fail(failure_)) : Result<void>();
}

// A write would lengthen a file that another program has truncated, where a store raises SIGBUS.
// The limit on file sizes holds for writes within a larger file too, but not for its mapping.
FileWrites::Target FileWrites::target_of(const std::byte* to, uint64_t length) const {
    for (PageCache* const cache : caches_) {
        const auto offset = cache->offset_of(to);
        if (!offset) continue;
        // Unlike fstat, this does not make the kernel keep a finer timestamp for the next write.
        const off_t file_bytes = ::lseek(cache->file().descriptor(), 0, SEEK_END);
        const uint64_t end = *offset + length;
        if (std::cmp_less_equal(end, file_bytes) && os::is_allowed_size(end))
            return {cache, *offset};
    }
    return {};
}

void FileWrites::write(const Target& target, uint64_t at, Bytes bytes) {
    const os::NoCancellation between_taking_and_publishing;
    const os::File& file = target.cache->file();
    if (os::write_within_limit(file.descriptor(), target.offset + at, bytes) < 0)
        record_failure(os::failed_to("write", file.path()).value().message);
}

void FileWrites::record_failure(std::string message) {
    std::call_once(first_failure_, [&] {
        failure_ = {Errc::io, std::move(message), std::nullopt, std::nullopt};
        has_failed_.store(true);
    });
}

}  // namespace cinnabar::medium

#include "medium/file_writes.hpp"

#include <unistd.h>

#include <algorithm>
#include <array>
#include <cstring>
#include <memory>
#include <new>
#include <utility>

#include "base/crc32c.hpp"
#include "base/memory_shortage.hpp"
#include "base/shared_word.hpp"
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

// One instruction stores both words. A check of the open log may read them meanwhile, and their
// checksum tells it so.
using WordPair [[gnu::vector_size(16)]] = uint64_t;
[[gnu::no_sanitize("thread"), gnu::noinline]] void store_at_once(uint64_t* words, WordPair pair) {
    *reinterpret_cast<volatile WordPair*>(words) = pair;
}

}  // namespace

std::span<std::byte> staging_of_this_thread() {
    static const AtThreadExit owner([](void* staging) { delete static_cast<Staging*>(staging); });
    if (void* const known = owner.get()) return static_cast<Staging*>(known)->bytes;
    std::unique_ptr<Staging> staging(new (std::nothrow) Staging);
    if (!staging || !owner.set(staging.get())) return {};
    return staging.release()->bytes;
}

FileWrites::Target FileWrites::target_of(std::byte* to, uint64_t length) const {
    for (PageCache* const cache : caches_)
        if (const auto offset = cache->offset_of(to)) return {to, length, cache, *offset};
    return {to, length};
}

// --- Through the mapping ------------------------------------------------------------------------

template <class Store>
bool FileWrites::try_store(const Target& target, const Store& store,
                           std::chrono::microseconds proof_lasts) {
    using Access = os::WritablePages::Access;
    if (target.cache != nullptr && !target.cache->overwrites_in_place()) return false;
    os::WritablePages& pages =
        target.cache != nullptr ? target.cache->syncs().writable_pages() : pages_without_cache_;
    const Access access =
        pages.try_store({target.to, target.length}, target.offset, proof_lasts, store);
    if (access == Access::fails) record_failed_store(target);
    return access != Access::excluded;
}

// Nothing keeps a write-back from coming between the two steps, so this is the last resort.
template <class Store>
void FileWrites::store_without_call(const Target& target, const Store& store) {
    if (os::make_writable(target.to, target.length))
        store();
    else
        record_failed_store(target);
}

void FileWrites::record_failed_store(const Target& target) {
    const OnMemoryShortage waits(OnMemoryShortage::wait);
    const PageCache& cache = target.cache != nullptr ? *target.cache : *caches_.front();
    cache.syncs().record(
        fail(Errc::io,
             "cannot store to a page of the pool: its device fails or is full, its file system has "
             "shut down, or the file was truncated")
            .value());
}

// --- By system calls ----------------------------------------------------------------------------

// A write would lengthen a file that another program has truncated, where a store fails. The limit
// on file sizes holds for writes within a larger file too, but not for its mapping.
bool FileWrites::accepts_calls(const Target& target) {
    if (target.cache == nullptr) return false;
    // Unlike fstat, this does not make the kernel keep a finer timestamp for the next write.
    const off_t file_bytes = ::lseek(target.cache->file().descriptor(), 0, SEEK_END);
    const uint64_t end = target.offset + target.length;
    return std::cmp_less_equal(end, file_bytes) && os::is_allowed_size(end);
}

void FileWrites::write(const Target& target, uint64_t at, Bytes bytes) {
    const os::NoCancellation between_taking_and_publishing;
    const os::File& file = target.cache->file();
    if (os::write_within_limit(file.descriptor(), target.offset + at, bytes) >= 0) return;
    const int number = errno;
    const OnMemoryShortage waits(OnMemoryShortage::wait);
    target.cache->syncs().record(os::failed_to("write", file.path(), number).value());
}

void FileWrites::prepare_large_write(const Target& target) {
    if (target.length < kLargeWriteBytes) return;
    target.cache->make_way(target.to, target.length);
    // The write may end with zeros, which the next frame replaces.
    last_large_ends_[next_large_++ % last_large_ends_.size()].store(
        whole_pages_of(reinterpret_cast<uintptr_t>(target.to) + target.length - 1),
        std::memory_order_relaxed);
}

// The checksum is that of the copy, so it is right even if the caller's buffers change meanwhile.
void FileWrites::write_frame(const Target& target, std::span<std::byte> staging,
                             const FrameWords& header, std::span<const Bytes> parts,
                             uint32_t seed) {
    prepare_large_write(target);
    if (target.length <= staging.size()) {
        medium::store_frame(staging.data(), header, parts, seed, StoreKind::cached);
        return write(target, 0, staging.first(target.length));
    }
    FrameBytes frame(header, parts);
    uint32_t checksum = seed;
    for (uint64_t at = 0; at < target.length; at += staging.size()) {
        const auto piece = staging.first(std::min(staging.size(), target.length - at));
        frame.fill(piece);
        checksum = crc32c(checksum, piece.data(), piece.size());
        write(target, at, piece);
    }
    write(target, kHoleAt, std::as_bytes(std::span(&checksum, 1)));
}

// --- The medium's calls -------------------------------------------------------------------------

void FileWrites::store_frame(std::byte* to, const FrameWords& header, std::span<const Bytes> parts,
                             uint32_t seed, StoreKind kind) {
    uint64_t payload_bytes = 0;
    for (const Bytes& part : parts) payload_bytes += part.size();
    const auto is_just_before = [address = reinterpret_cast<uintptr_t>(to)](const auto& end) {
        return address - end.load(std::memory_order_relaxed) < kAfterLargeBytes;
    };
    const bool is_alone = count_frame();
    const Target target = target_of(to, format::padded_bytes(payload_bytes));
    const auto store = [&] { medium::store_frame(to, header, parts, seed, StoreKind::cached); };
    if (!is_alone && kind == StoreKind::cached && payload_bytes < kPayloadBytesMin &&
        std::ranges::none_of(last_large_ends_, is_just_before) && try_store(target, store))
        return;
    if (!accepts_calls(target)) return store_without_call(target, store);
    alignas(format::kLineBytes) std::array<std::byte, kOnStackBytes> on_stack;
    const auto staging = target.length <= on_stack.size() ? on_stack : staging_of_this_thread();
    write_frame(target, staging.empty() ? on_stack : staging, header, parts, seed);
}

// The kernel copies an aligned word in one piece too.
void FileWrites::store_word(uint64_t& word, uint64_t value, std::chrono::microseconds proof_lasts) {
    const Target target = target_of(reinterpret_cast<std::byte*>(&word), sizeof word);
    const auto store = [&] { store_shared(word, value); };
    if (try_store(target, store, proof_lasts)) return;
    if (!accepts_calls(target)) return store_without_call(target, store);
    write(target, 0, std::as_bytes(std::span(&value, 1)));
}

void FileWrites::store_pair(uint64_t* words, uint64_t first, uint64_t second) {
    const WordPair pair = {first, second};
    const Target target = target_of(reinterpret_cast<std::byte*>(words), sizeof pair);
    const auto store = [&] { store_at_once(words, pair); };
    if (try_store(target, store, os::WritablePages::kProofLastsAfterSync)) return;
    if (!accepts_calls(target)) return store_without_call(target, store);
    write(target, 0, {reinterpret_cast<const std::byte*>(&pair), sizeof pair});
}

void FileWrites::raise_word(uint64_t& word, uint64_t value) {
    if (load_shared(word) >= value) return;
    const std::lock_guard lock(raising_);
    if (load_shared(word) < value) store_word(word, value, os::WritablePages::kProofLastsAfterSync);
}

void FileWrites::copy(std::byte* to, Bytes from) {
    const Target target = target_of(to, from.size());
    if (!accepts_calls(target))
        return store_without_call(target, [&] { std::memcpy(to, from.data(), from.size()); });
    prepare_large_write(target);
    write(target, 0, from);
}

void FileWrites::zero(std::byte* to, size_t length) {
    static constexpr std::array<std::byte, kOnStackBytes> kZeros = {};
    for (size_t at = 0; at < length; at += kZeros.size()) {
        const size_t count = std::min(kZeros.size(), length - at);
        if (!try_store(target_of(to + at, count), [&] { std::memset(to + at, 0, count); }))
            copy(to + at, Bytes(kZeros).first(count));
    }
}

// Each file has a copy of a frame. Concurrent writers may miscount, which only changes the path.
bool FileWrites::count_frame() {
    const size_t earlier = frames_since_sync_.load(std::memory_order_relaxed);
    if (earlier <= caches_.size()) frames_since_sync_.store(earlier + 1, std::memory_order_relaxed);
    return earlier < caches_.size() && has_one_frame_per_sync();
}

Result<void> FileWrites::sync(Bytes mapped) {
    Result<void> done = caches_.front()->syncs().status();
    if (done) done = caches_.back()->syncs().status();
    if (done && !mapped.empty()) {
        const Target target = target_of(const_cast<std::byte*>(mapped.data()), mapped.size());
        done = target.cache != nullptr ? target.cache->syncs().sync_pages(mapped, target.offset)
                                       : sync_in_memory(mapped);
    }
    if (const size_t frames = frames_since_sync_.exchange(0, std::memory_order_relaxed);
        frames != 0)
        had_one_frame_.store(frames <= caches_.size(), std::memory_order_relaxed);
    if (!done) done.error().code = Errc::io;
    return done;
}

Result<void> sync_in_memory(Bytes mapped) {
    if (mapped.empty() || os::sync_mapping(mapped) == 0) return {};
    const int number = errno;
    return fail(
        Errc::io,
        os::system_error(number, "msync " + std::to_string(mapped.size()) + " bytes").message);
}

}  // namespace cinnabar::medium

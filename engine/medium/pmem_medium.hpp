// The medium of production: a mapped file, stored to with the processor's own instructions. One
// object serves all threads; it holds nothing that changes.
#pragma once

#if defined(__x86_64__)
#include <emmintrin.h>
#endif

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <cstring>
#include <span>

#include "base/check.hpp"
#include "cinnabar/result.hpp"
#include "cinnabar/types.hpp"
#include "format/frame.hpp"
#include "format/layout.hpp"
#include "medium/domain.hpp"
#include "medium/store_frame.hpp"
#include "seam/medium.hpp"

namespace cinnabar::medium {

class FileWrites;

class PmemMedium {
  public:
    // `flush` is for tests; the processor must have it.
    explicit PmemMedium(Domain domain, FlushInstruction flush = best_flush_instruction())
        : domain_(domain), flush_(flush) {}
    // `files` is null unless the pool is on a disk. It outlives the medium.
    PmemMedium(Domain domain, FileWrites* files) : PmemMedium(domain) { files_ = files; }

    Domain domain() const { return domain_; }

    // Release order keeps the compiler from moving earlier stores of the line behind this one.
    void store8(Site, uint64_t* word, uint64_t value) {
        if (files_ != nullptr) return store_in_file(*word, value);
        std::atomic_ref<uint64_t>(*word).store(value, std::memory_order_release);
    }

    void store_pair(Site site, uint64_t* words, uint64_t first, uint64_t second) {
        if (files_ != nullptr) return store_pair_in_file(words, first, second);
        store8(site, words, first);
        store8(site, words + 1, second);
    }

    void copy(Site, std::byte* to, const std::byte* from, size_t length) {
        if (length == 0) return;
        if (files_ != nullptr) return copy_to_file(to, {from, length});
        std::memcpy(to, from, length);
    }

    void zero(Site, std::byte* to, size_t length) {
        if (files_ != nullptr) return zero_in_file(to, length);
        if (length != 0) std::memset(to, 0, length);
    }

    void store_frame(Site, std::byte* to, const FrameWords& header, std::span<const Bytes> parts,
                     uint32_t seed, StoreKind kind) {
        if (domain_ == Domain::page) return store_in_pages(to, header, parts, seed, kind);
        medium::store_frame(to, header, parts, seed, kind);
#if !defined(__x86_64__)
        // The caller only fences a non-temporal frame, and no ARM store bypasses the caches.
        if (kind == StoreKind::non_temporal) {
            size_t payload_bytes = 0;
            for (const Bytes& part : parts) payload_bytes += part.size();
            flush(Site{}, to, format::padded_bytes(payload_bytes));
        }
#endif
    }

    void flush(Site, const std::byte* from, size_t length) {
        if (domain_ == Domain::byte) return;
        CNB_CHECK(domain_ == Domain::cache_line, {"domain", static_cast<uint64_t>(domain_)});
        if (length == 0) return;
#if defined(__x86_64__)
        // The instructions ignore the place within a line, but the walk must begin at its start.
        const std::byte* line = from - reinterpret_cast<uintptr_t>(from) % format::kLineBytes;
        for (const std::byte* const end = from + length; line < end; line += format::kLineBytes)
            flush_line(line);
#else
        flush_with_libpmem(from, length);
#endif
    }

    void fence(Site) {
#if defined(__x86_64__)
        _mm_sfence();
#else
        drain_with_libpmem();
#endif
    }

    // msync of the pages that the range touches. It also fails if a write to the file has.
    Result<void> sync(Site, const std::byte* from, size_t length);

    static constexpr bool mutant(Mutant) {
        return false;
    }

  private:
    void store_in_file(uint64_t& word, uint64_t value);
    void store_pair_in_file(uint64_t* words, uint64_t first, uint64_t second);
    void copy_to_file(std::byte* to, Bytes from);
    void zero_in_file(std::byte* to, size_t length);
    void store_in_pages(std::byte* to, const FrameWords& header, std::span<const Bytes> parts,
                        uint32_t seed, StoreKind kind);

#if defined(__x86_64__)
    // Written as assembly because the intrinsics may only be inlined into functions compiled for a
    // processor that has them. The choice never changes, so its branches are always foreseen.
    void flush_line(const std::byte* line) {
        switch (flush_) {
            case FlushInstruction::clwb: asm volatile("clwb %0" : : "m"(*line) : "memory"); return;
            case FlushInstruction::clflushopt:
                asm volatile("clflushopt %0" : : "m"(*line) : "memory");
                return;
            case FlushInstruction::clflush: _mm_clflush(line); return;
        }
    }
#endif

    Domain domain_;
    [[maybe_unused]] FlushInstruction flush_;
    FileWrites* files_ = nullptr;
};

static_assert(Medium<PmemMedium>);

}  // namespace cinnabar::medium

#include "rivals/floor_copies.hpp"

// g++ 12's own 512-bit intrinsics read a value that they leave undefined on purpose.
#if !defined(__clang__)
#pragma GCC diagnostic ignored "-Wuninitialized"
#pragma GCC diagnostic ignored "-Wmaybe-uninitialized"
#endif
#if defined(__x86_64__)
#include <immintrin.h>
#endif
#include <libpmem.h>

#include <algorithm>
#include <cstring>

namespace cinnabar::bench {

namespace {

constexpr size_t kHalfLine = sizeof(FloorHeader);
constexpr size_t kWholeLine = kFrames.align_bytes;
static_assert(kWholeLine == 2 * kHalfLine);

void store_and_flush(std::byte* to, const FloorHeader& header, Bytes record) {
    const uint64_t bytes = kFrames.framed(record.size());
    std::memset(to + bytes - kWholeLine, 0, kWholeLine);
    std::memcpy(to, header.data(), kHalfLine);
    std::memcpy(to + kHalfLine, record.data(), record.size());
    pmem_flush(to, bytes);
}

#if defined(__x86_64__)

// `stream` copies a multiple of half a line with non-temporal stores.
template <void (*stream)(std::byte*, const void*, size_t)>
[[gnu::always_inline]] inline void stream_frame(std::byte* to, const FloorHeader& header,
                                                Bytes record) {
    static constexpr std::array<std::byte, kHalfLine> kZeros = {};
    const std::byte* const end = to + kFrames.framed(record.size());
    const size_t whole = record.size() / kHalfLine * kHalfLine;
    stream(to, header.data(), kHalfLine);
    stream(to + kHalfLine, record.data(), whole);
    to += kHalfLine + whole;
    if (whole != record.size()) {
        std::array<std::byte, kHalfLine> last = {};
        std::memcpy(last.data(), &record[whole], record.size() - whole);
        stream(to, last.data(), kHalfLine);
        to += kHalfLine;
    }
    if (to != end) stream(to, kZeros.data(), kHalfLine);
}

void stream_16(std::byte* to, const void* from, size_t bytes) {
#pragma GCC unroll 4
    for (size_t i = 0; i < bytes / 16; ++i)
        _mm_stream_si128(reinterpret_cast<__m128i*>(to) + i,
                         _mm_loadu_si128(static_cast<const __m128i_u*>(from) + i));
}

[[gnu::target("avx")]] inline void stream_32(std::byte* to, const void* from, size_t bytes) {
#pragma GCC unroll 4
    for (size_t i = 0; i < bytes / 32; ++i)
        _mm256_stream_si256(reinterpret_cast<__m256i*>(to) + i,
                            _mm256_loadu_si256(static_cast<const __m256i_u*>(from) + i));
}

// libpmem gets only whole lines, because it would store parts of a line through the cache.
void stream_by_libpmem(std::byte* to, const void* from, size_t bytes) {
    if (bytes < kHalfLine + kWholeLine) return stream_16(to, from, bytes);
    const auto* const source = static_cast<const std::byte*>(from);
    const size_t head = reinterpret_cast<uintptr_t>(to) % kWholeLine;
    const size_t lines = (bytes - head) / kWholeLine * kWholeLine;
    stream_16(to, source, head);
    pmem_memcpy(to + head, source + head, lines, PMEM_F_MEM_NONTEMPORAL | PMEM_F_MEM_NODRAIN);
    stream_16(to + head + lines, source + head + lines, bytes - head - lines);
}

[[gnu::target("avx")]] void store_32(std::byte* to, const FloorHeader& header, Bytes record) {
    stream_frame<stream_32>(to, header, record);
}

[[gnu::target("avx512f,avx512bw,avx512vl")]] void store_64(std::byte* to, const FloorHeader& header,
                                                           Bytes record) {
    const __m256i head = _mm256_loadu_si256(reinterpret_cast<const __m256i_u*>(header.data()));
    const size_t beside = std::min(record.size(), kHalfLine);
    const auto beside_mask = static_cast<__mmask32>((uint64_t{1} << beside) - 1);
    const __m256i first = _mm256_maskz_loadu_epi8(beside_mask, record.data());
    auto* line = reinterpret_cast<__m512i*>(to);
    _mm512_stream_si512(line++, _mm512_inserti64x4(_mm512_zextsi256_si512(head), first, 1));
    Bytes rest = record.subspan(beside);
    for (; rest.size() >= kWholeLine; rest = rest.subspan(kWholeLine))
        _mm512_stream_si512(line++, _mm512_loadu_si512(rest.data()));
    if (rest.empty()) return;
    const auto mask = static_cast<__mmask64>((uint64_t{1} << rest.size()) - 1);
    _mm512_stream_si512(line, _mm512_maskz_loadu_epi8(mask, rest.data()));
}

#endif

}  // namespace

std::vector<FloorCopy> floor_copies() {
#if defined(__x86_64__)
    std::vector<FloorCopy> copies = {
        {"16-byte non-temporal stores, sfence", stream_frame<stream_16>},
        {"libpmem's non-temporal copy, sfence", stream_frame<stream_by_libpmem>},
        {"cached stores, pmem_flush, sfence", store_and_flush}};
    if (__builtin_cpu_supports("avx"))
        copies.push_back({"32-byte non-temporal stores, sfence", store_32});
    if (__builtin_cpu_supports("avx512f") && __builtin_cpu_supports("avx512bw") &&
        __builtin_cpu_supports("avx512vl"))
        copies.push_back({"64-byte non-temporal stores, sfence", store_64});
    return copies;
#else
    return {{"cached stores, pmem_flush, dsb", store_and_flush}};  // No ARM store bypasses caches.
#endif
}

}  // namespace cinnabar::bench

// The Source for the CRC32C kernels (base/crc32c_lines.hpp) that stores each value which it loads.
#pragma once

#include <cstddef>
#include <cstdint>
#include <cstring>

#include "base/crc32c_lines.hpp"
#include "base/crc32c_x86.hpp"
#include "seam/medium.hpp"

// The caller's buffer may change at any time, and a compiler may load memory again instead of
// keeping what it loaded. After this statement it cannot, so the bytes summed are the bytes stored.
// The constraint is "r" for a word and "v" for a vector.
#define CNB_KEEP_LOADED(constraint, value) asm volatile("" : "+" constraint(value))

namespace cinnabar::medium {

template <class Word>
Word load_once(const std::byte* from) {
    Word word = crc::load<Word>(from);
    CNB_KEEP_LOADED("r", word);
    return word;
}

// On processors other than x86-64 every store is cached, and PmemMedium flushes the frame.
template <StoreKind kKind>
void put(std::byte* to, uint64_t word) {
#if defined(__x86_64__)
    if constexpr (kKind == StoreKind::non_temporal)
        return _mm_stream_si64(reinterpret_cast<long long*>(to), static_cast<long long>(word));
#endif
    std::memcpy(to, &word, sizeof word);
}

#if defined(__x86_64__)

CNB_TARGET_FOLD128 inline __m256i load_vector_once(const std::byte* from) {
    __m256i value = _mm256_loadu_si256(reinterpret_cast<const __m256i*>(from));
    CNB_KEEP_LOADED("v", value);
    return value;
}

template <StoreKind kKind>
CNB_TARGET_FOLD128 inline void put(std::byte* to, __m256i half) {
    if constexpr (kKind == StoreKind::non_temporal)
        _mm256_stream_si256(reinterpret_cast<__m256i*>(to), half);
    else
        _mm256_store_si256(reinterpret_cast<__m256i*>(to), half);
}

template <StoreKind kKind>
CNB_TARGET_FOLD512 inline void put(std::byte* to, __m512i line) {
    if constexpr (kKind == StoreKind::non_temporal)
        _mm512_stream_si512(reinterpret_cast<__m512i*>(to), line);
    else
        _mm512_store_si512(to, line);
}

#endif

template <StoreKind kKind>
struct CopyingSource {
    std::byte* to = nullptr;
    const std::byte* from = nullptr;

    uint64_t word(size_t offset) const {
        const auto value = load_once<uint64_t>(from + offset);
        put<kKind>(to + offset, value);
        return value;
    }

#if defined(__x86_64__)
    // Both halves are loaded first. If the second load missed the cache between the two stores, the
    // processor could send half a line to memory, which is slow.
    CNB_TARGET_FOLD128 crc::Line line(size_t offset) const {
        const crc::Line value{load_vector_once(from + offset),
                              load_vector_once(from + offset + 32)};
        put<kKind>(to + offset, value.low);
        put<kKind>(to + offset + 32, value.high);
        return value;
    }

    CNB_TARGET_FOLD512 __m512i vector512(size_t offset) const {
        __m512i value = _mm512_loadu_si512(from + offset);
        CNB_KEEP_LOADED("v", value);
        put<kKind>(to + offset, value);
        return value;
    }
#endif
};

}  // namespace cinnabar::medium

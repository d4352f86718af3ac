// The CRC32C kernels that fold with carry-less multiplication. crc32c_lines.hpp explains folding
// and the interface. The accumulators are named one by one, because an array of them would be kept
// on the stack, and its stores would queue with those of the frame.
#pragma once

#include "base/crc32c_lines.hpp"

#if defined(__x86_64__)

// g++ 12 takes the undefined pass-through operands inside its own intrinsics for a mistake of ours.
#ifndef __clang__
#pragma GCC diagnostic ignored "-Wuninitialized"
#pragma GCC diagnostic ignored "-Wmaybe-uninitialized"
#endif
#include <immintrin.h>

#define CNB_TARGET_FOLD128 __attribute__((target("sse4.2,pclmul,avx2")))
#define CNB_TARGET_FOLD256 __attribute__((target("sse4.2,pclmul,avx2,vpclmulqdq")))
#define CNB_TARGET_FOLD512 \
    __attribute__((target("sse4.2,pclmul,avx512f,avx512bw,avx512vl,vpclmulqdq,bmi2")))

namespace cinnabar::crc {

struct Line {
    __m256i low, high;
};

struct ReadVectors : ReadWords {
    CNB_TARGET_FOLD128 Line line(size_t offset) const {
        const auto* const halves = reinterpret_cast<const __m256i*>(from + offset);
        return {_mm256_loadu_si256(halves), _mm256_loadu_si256(halves + 1)};
    }
};

// The two factors that move a 128-bit lane on by some bits: one for its low word, one for its high
// word. A 32-bit remainder is stored in the upper half of a reflected 64-bit word.
struct Factors {
    int64_t low = 0;
    int64_t high = 0;
};

template <unsigned kBits>
inline constexpr Factors kFactors = {static_cast<int64_t>(uint64_t{x_to_the(kBits + 63)} << 32),
                                     static_cast<int64_t>(uint64_t{x_to_the(kBits - 1)} << 32)};

// Each fold returns sum * x^kBits + next, lane by lane.
template <unsigned kBits>
CNB_TARGET_FOLD128 inline __m128i fold(__m128i sum, __m128i next) {
    const __m128i by = _mm_set_epi64x(kFactors<kBits>.high, kFactors<kBits>.low);
    return _mm_clmulepi64_si128(sum, by, 0x00) ^ next ^ _mm_clmulepi64_si128(sum, by, 0x11);
}

template <unsigned kBits>
CNB_TARGET_FOLD256 inline __m256i fold(__m256i sum, __m256i next) {
    constexpr Factors kBy = kFactors<kBits>;
    const __m256i by = _mm256_set_epi64x(kBy.high, kBy.low, kBy.high, kBy.low);
    return _mm256_clmulepi64_epi128(sum, by, 0x00) ^ next ^ _mm256_clmulepi64_epi128(sum, by, 0x11);
}

CNB_TARGET_FOLD512 inline __m512i fold_by(__m512i sum, __m512i by, __m512i next) {
    constexpr int kXorOfThree = 0x96;
    return _mm512_ternarylogic_epi64(_mm512_clmulepi64_epi128(sum, by, 0x00),
                                     _mm512_clmulepi64_epi128(sum, by, 0x11), next, kXorOfThree);
}

template <unsigned kBits>
CNB_TARGET_FOLD512 inline __m512i fold(__m512i sum, __m512i next) {
    constexpr Factors kBy = kFactors<kBits>;
    return fold_by(sum,
                   _mm512_set_epi64(kBy.high, kBy.low, kBy.high, kBy.low, kBy.high, kBy.low,
                                    kBy.high, kBy.low),
                   next);
}

// The checksum so far as a lane, to be added to the first bytes that follow it.
CNB_TARGET_FOLD128 inline __m128i as_lane(uint64_t crc) {
    return _mm_cvtsi64_si128(static_cast<int64_t>(crc));
}

// Each reduce returns sum * x^32 mod P, which is the checksum.
CNB_TARGET_FOLD128 inline uint64_t reduce(__m128i sum) {
    return _mm_crc32_u64(_mm_crc32_u64(0, static_cast<uint64_t>(_mm_cvtsi128_si64(sum))),
                         static_cast<uint64_t>(_mm_extract_epi64(sum, 1)));
}

CNB_TARGET_FOLD512 inline uint64_t reduce(__m512i sum) {
    constexpr uint8_t kLastLane = 0xC0;
    const __m512i to_last_lane =
        _mm512_set_epi64(0, 0, kFactors<128>.high, kFactors<128>.low, kFactors<256>.high,
                         kFactors<256>.low, kFactors<384>.high, kFactors<384>.low);
    const __m512i lanes = fold_by(sum, to_last_lane, _mm512_maskz_mov_epi64(kLastLane, sum));
    const __m256i two = _mm512_castsi512_si256(lanes) ^ _mm512_extracti64x4_epi64(lanes, 1);
    return reduce(_mm256_castsi256_si128(two) ^ _mm256_extracti128_si256(two, 1));
}

// Adds 32 bytes with the crc32 instruction.
CNB_TARGET_FOLD128 inline uint64_t add_vector(uint64_t crc, __m256i bytes) {
#pragma GCC unroll 4
    for (int i = 0; i < 4; ++i) crc = _mm_crc32_u64(crc, static_cast<uint64_t>(bytes[i]));
    return crc;
}

// For a few lines, the crc32 instruction is faster than folding and reducing.
template <class Source>
CNB_TARGET_FOLD128 uint64_t add_few_lines(uint64_t crc, Source source, size_t at, size_t end) {
    for (; at < end; at += kLine) {
        const auto [low, high] = source.line(at);
        crc = add_vector(add_vector(crc, low), high);
    }
    return crc;
}

// A 128-bit multiplier alone is slower than the memory on many processors. So every other line goes
// through the crc32 instruction, which runs beside the multiplier.
struct Fold128Kernel : InstructionKernel {
    template <class Source>
    CNB_TARGET_FOLD128 static uint64_t add_lines(uint64_t crc, Source source, size_t lines) {
        const size_t end = lines * kLine;
        if (lines < 3) return add_few_lines(crc, source, 0, end);
        const Line first = source.line(0);
        __m128i sum0 = _mm256_castsi256_si128(first.low) ^ as_lane(crc);
        __m128i sum1 = _mm256_extracti128_si256(first.low, 1);
        __m128i sum2 = _mm256_castsi256_si128(first.high);
        __m128i sum3 = _mm256_extracti128_si256(first.high, 1);
        size_t at = kLine;
        for (; at + 2 * kLine <= end; at += 2 * kLine) {
            const uint64_t line = add_few_lines(0, source, at, at + kLine);
            const auto [low, high] = source.line(at + kLine);
            sum0 = fold<1024>(sum0, _mm256_castsi256_si128(low) ^ as_lane(line));
            sum1 = fold<1024>(sum1, _mm256_extracti128_si256(low, 1));
            sum2 = fold<1024>(sum2, _mm256_castsi256_si128(high));
            sum3 = fold<1024>(sum3, _mm256_extracti128_si256(high, 1));
        }
        crc = reduce(fold<128>(fold<256>(sum0, sum2), fold<256>(sum1, sum3)));
        return add_few_lines(crc, source, at, end);
    }
};

struct Fold256Kernel : InstructionKernel {
    template <class Source>
    CNB_TARGET_FOLD256 static uint64_t add_lines(uint64_t crc, Source source, size_t lines) {
        if (lines < 2) return add_few_lines(crc, source, 0, lines * kLine);
        auto [sum0, sum1] = source.line(0);
        sum0 ^= _mm256_zextsi128_si256(as_lane(crc));
        for (size_t at = kLine; at < lines * kLine; at += kLine) {
            const auto [low, high] = source.line(at);
            sum0 = fold<512>(sum0, low);
            sum1 = fold<512>(sum1, high);
        }
        const __m256i sum = fold<256>(sum0, sum1);
        return reduce(fold<128>(_mm256_castsi256_si128(sum), _mm256_extracti128_si256(sum, 1)));
    }
};

struct Fold512Kernel : InstructionKernel {
    template <class Source>
    CNB_TARGET_FOLD512 static uint64_t add_lines(uint64_t crc, Source source, size_t lines) {
        if (lines == 0) return crc;
        __m512i sum = source.vector512(0) ^ _mm512_zextsi128_si512(as_lane(crc));
        for (size_t at = kLine; at < lines * kLine; at += kLine)
            sum = fold<512>(sum, source.vector512(at));
        return reduce(sum);
    }
};

}  // namespace cinnabar::crc

#endif

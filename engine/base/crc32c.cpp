// CRC32C of bytes in memory, by each of the kernels.
#include "base/crc32c.hpp"

#include <atomic>

#include "base/check.hpp"
#include "base/crc32c_lines.hpp"
#include "base/crc32c_x86.hpp"

// In the hook build (sim/hooks.hpp) a sum is told of as a whole, and this file is compiled plain.
#ifdef CINNABAR_HOOKS
extern "C" void cinnabar_before_checksum(const void* bytes, size_t length);
#define CINNABAR_ANNOUNCE(bytes, length) cinnabar_before_checksum(bytes, length)
#else
#define CINNABAR_ANNOUNCE(bytes, length)
#endif

namespace cinnabar {
namespace {

constexpr size_t kHoleLeast = crc::kLine;

template <class Kernel>
uint32_t sum_of_rest(uint64_t sum, const std::byte* p, size_t length) {
    for (; length >= 8; p += 8, length -= 8) sum = Kernel::add_word(sum, crc::load<uint64_t>(p));
    for (; length != 0; ++p, --length) sum = Kernel::add_byte(sum, crc::load<uint8_t>(p));
    return static_cast<uint32_t>(sum);
}

template <class Kernel, class Source, bool kHole>
uint32_t sum_by(uint64_t sum, const std::byte* p, size_t length) {
    if constexpr (kHole) {
#pragma GCC unroll 8
        for (size_t at = 0; at < crc::kLine; at += 8) {
            const auto word = crc::load<uint64_t>(p + at);
            sum = Kernel::add_word(sum, at == kHoleAt ? word >> 32 << 32 : word);
        }
        p += crc::kLine;
        length -= crc::kLine;
    }
    const size_t rest = length % crc::kLine;
    sum = Kernel::add_lines(sum, Source{p}, length / crc::kLine);
    return rest == 0 ? static_cast<uint32_t>(sum)
                     : sum_of_rest<Kernel>(sum, p + length - rest, rest);
}

template <bool kHole>
uint32_t by_table(uint32_t seed, const std::byte* p, size_t length) {
    return sum_by<crc::TableKernel, crc::ReadWords, kHole>(seed, p, length);
}

template <bool kHole>
[[gnu::flatten]] CNB_TARGET_CRC uint32_t by_instruction(uint32_t seed, const std::byte* p,
                                                        size_t length) {
    return sum_by<crc::InstructionKernel, crc::ReadWords, kHole>(seed, p, length);
}

#if defined(__x86_64__)

template <bool kHole>
[[gnu::flatten]] CNB_TARGET_FOLD128 uint32_t by_fold128(uint32_t seed, const std::byte* p,
                                                        size_t length) {
    return sum_by<crc::Fold128Kernel, crc::ReadVectors, kHole>(seed, p, length);
}

template <bool kHole>
[[gnu::flatten]] CNB_TARGET_FOLD256 uint32_t by_fold256(uint32_t seed, const std::byte* p,
                                                        size_t length) {
    return sum_by<crc::Fold256Kernel, crc::ReadVectors, kHole>(seed, p, length);
}

// With no stores to wait for, one accumulator would be bound by its latency. From four lines on,
// four accumulators hide it.
template <bool kHole>
[[gnu::flatten]] CNB_TARGET_FOLD512 uint32_t by_fold512(uint32_t seed, const std::byte* p,
                                                        size_t length) {
    using crc::fold;
    if (length < 64) return sum_of_rest<crc::InstructionKernel>(seed, p, length);
    constexpr __mmask16 kWords = kHole ? 0xFFFF & ~(1U << (kHoleAt / 4)) : 0xFFFF;
    const std::byte* const end = p + length;
    __m512i a = _mm512_maskz_loadu_epi32(kWords, p) ^ _mm512_zextsi128_si512(crc::as_lane(seed));
    if (length >= 256) {
        __m512i b = _mm512_loadu_si512(p + 64);
        __m512i c = _mm512_loadu_si512(p + 128);
        __m512i d = _mm512_loadu_si512(p + 192);
        for (p += 256; end - p >= 256; p += 256) {
            a = fold<4 * 512>(a, _mm512_loadu_si512(p));
            b = fold<4 * 512>(b, _mm512_loadu_si512(p + 64));
            c = fold<4 * 512>(c, _mm512_loadu_si512(p + 128));
            d = fold<4 * 512>(d, _mm512_loadu_si512(p + 192));
        }
        a = fold<2 * 512>(fold<512>(a, b), fold<512>(c, d));
    } else {
        p += 64;
    }
    for (; end - p >= 64; p += 64) a = fold<512>(a, _mm512_loadu_si512(p));
    return sum_of_rest<crc::InstructionKernel>(crc::reduce(a), p, static_cast<size_t>(end - p));
}

#endif

using Sum = uint32_t (*)(uint32_t, const std::byte*, size_t);

struct Path {
    Sum whole;
    Sum with_hole;
};

Path functions_of(Crc32cPath path) {
    switch (path) {
        case Crc32cPath::instruction: return {by_instruction<false>, by_instruction<true>};
#if defined(__x86_64__)
        case Crc32cPath::fold128: return {by_fold128<false>, by_fold128<true>};
        case Crc32cPath::fold256: return {by_fold256<false>, by_fold256<true>};
        case Crc32cPath::fold512: return {by_fold512<false>, by_fold512<true>};
#endif
        default: return {by_table<false>, by_table<true>};
    }
}

// Each starts at a function that puts the right one here: no order of static initialisation
// matters.
uint32_t choose_and_sum(uint32_t seed, const std::byte* p, size_t length);
uint32_t choose_and_sum_with_hole(uint32_t seed, const std::byte* p, size_t length);
constinit std::atomic<Sum> chosen = choose_and_sum;
constinit std::atomic<Sum> chosen_with_hole = choose_and_sum_with_hole;

uint32_t choose_and_sum(uint32_t seed, const std::byte* p, size_t length) {
    const Sum sum = functions_of(crc32c_path()).whole;
    chosen.store(sum, std::memory_order_relaxed);
    return sum(seed, p, length);
}

uint32_t choose_and_sum_with_hole(uint32_t seed, const std::byte* p, size_t length) {
    const Sum sum = functions_of(crc32c_path()).with_hole;
    chosen_with_hole.store(sum, std::memory_order_relaxed);
    return sum(seed, p, length);
}

}  // namespace

uint32_t crc32c(uint32_t seed, const void* bytes, size_t length) {
    CINNABAR_ANNOUNCE(bytes, length);
    return chosen.load(std::memory_order_relaxed)(seed, static_cast<const std::byte*>(bytes),
                                                  length);
}

uint32_t crc32c_with_hole(uint32_t seed, const void* bytes, size_t length) {
    CNB_CHECK(length >= kHoleLeast, {"length", length});
    CINNABAR_ANNOUNCE(bytes, length);
    return chosen_with_hole.load(std::memory_order_relaxed)(
        seed, static_cast<const std::byte*>(bytes), length);
}

uint32_t crc32c_by(Crc32cPath path, uint32_t seed, const void* bytes, size_t length) {
    CNB_CHECK(available(path), {"path", static_cast<uint64_t>(path)});
    return functions_of(path).whole(seed, static_cast<const std::byte*>(bytes), length);
}

uint32_t crc32c_with_hole_by(Crc32cPath path, uint32_t seed, const void* bytes, size_t length) {
    CNB_CHECK(available(path), {"path", static_cast<uint64_t>(path)});
    CNB_CHECK(length >= kHoleLeast, {"length", length});
    return functions_of(path).with_hole(seed, static_cast<const std::byte*>(bytes), length);
}

}  // namespace cinnabar

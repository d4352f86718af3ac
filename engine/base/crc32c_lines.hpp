// The loops that compute CRC32C over whole 64-byte lines. Recovery and appends share them: a loop
// takes its bytes from a Source, which either only reads them or also stores them to the medium.
// This file has the loops without vector instructions, and crc32c_x86.hpp has the others.
//
// A Kernel has two functions, and passes the checksum in 64 bits, as the x86 instruction does:
//     uint64_t add_word(uint64_t crc, uint64_t word);
//     uint64_t add_lines(uint64_t crc, Source source, size_t lines);
// A Source has word(offset) and, on x86-64, line(offset) and vector512(offset). A kernel asks
// for each byte once. Code that uses a kernel belongs in a function with that kernel's target
// attribute and with gnu::flatten, because the compiler inlines the kernel only into such a
// function.
//
// The mathematics. Bits are coefficients of polynomials over GF(2), reflected: the first bit of a
// run of bytes (bit 0 of byte 0) is its highest power. In a 32-bit word bit i is x^(31-i), in a
// 64-bit word x^(63-i), and so on. Then, for a message M of n bits and a seed s,
//
//     crc(s, M) = (s * x^n + M * x^32) mod P
//
// Three facts carry everything below.
//   1. A seed is the same as an exclusive-or into the first four bytes of the message.
//   2. A carry-less product of an a-bit and a b-bit word has a+b-1 bits. Read as a reflected word
//      of a+b bits it is the product times x, so a constant that shall multiply by x^e holds
//      x^(e-1).
//   3. The crc32 instruction on a 64-bit word w with a zero start gives w * x^32 mod P: it is also
//      the reduction modulo P of anything we keep in unreduced form.
//
// Folding keeps a word A that stands for the sum of all bytes so far, unreduced. To append D bits,
// A must be multiplied by x^D. A 128-bit A = H * x^64 + L (H is the word at the lower address) is
// congruent to H * (x^(D+64) mod P) + L * (x^D mod P): two carry-less products of 64 by 32 bits,
// whose result fits 128 bits again. A 512-bit register does that in four lanes at once; lane by
// lane with the same constants when D is a whole register or more, and with D = 384, 256, 128 in
// the end, to bring the four lanes together.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <cstring>

#if defined(__x86_64__)
#include <nmmintrin.h>
#define CNB_TARGET_CRC __attribute__((target("sse4.2")))
#else
#include <arm_acle.h>
#define CNB_TARGET_CRC __attribute__((target("+crc")))
#endif

namespace cinnabar::crc {

inline constexpr size_t kLine = 64;

constexpr uint32_t times_x(uint32_t value) {
    constexpr uint32_t kPolynomial = 0x82F63B78;
    return (value >> 1) ^ ((value & 1) != 0 ? kPolynomial : 0);
}

// x^n mod P.
constexpr uint32_t x_to_the(unsigned n) {
    uint32_t power = 0x80000000;
    for (; n != 0; --n) power = times_x(power);
    return power;
}

using ByteTable = std::array<uint32_t, 256>;

// For each value of a checksum's lowest byte, what `bits` zero bits make of it.
constexpr ByteTable shift_table(unsigned bits) {
    ByteTable table = {};
    uint32_t power = x_to_the(24 + bits);
    for (size_t bit = 0x80; bit != 0; bit >>= 1, power = times_x(power))
        for (size_t byte = 0; byte < table.size(); ++byte)
            table[byte] ^= (byte & bit) != 0 ? power : 0;
    return table;
}

template <class Word>
Word load(const std::byte* from) {
    Word word;
    std::memcpy(&word, from, sizeof word);
    return word;
}

// The Source that only reads.
struct ReadWords {
    const std::byte* from = nullptr;

    uint64_t word(size_t offset) const { return load<uint64_t>(from + offset); }
};

template <class Kernel, class Source>
uint64_t add_line_by_words(uint64_t crc, const Source& source, size_t offset) {
#pragma GCC unroll 8
    for (size_t i = 0; i < kLine; i += 8) crc = Kernel::add_word(crc, source.word(offset + i));
    return crc;
}

struct TableKernel {
    static uint64_t add_byte(uint64_t crc, uint8_t byte) {
        static constexpr ByteTable kTable = shift_table(8);
        return (crc >> 8) ^ kTable[(crc ^ byte) & 0xFF];
    }

    static uint64_t add_word(uint64_t crc, uint64_t word) {
        for (int i = 0; i < 8; ++i, word >>= 8) crc = add_byte(crc, static_cast<uint8_t>(word));
        return crc;
    }

    template <class Source>
    static uint64_t add_lines(uint64_t crc, Source source, size_t lines) {
        for (size_t at = 0; at < lines * kLine; at += kLine)
            crc = add_line_by_words<TableKernel>(crc, source, at);
        return crc;
    }
};

// The CRC32C instruction of SSE4.2 or ARMv8. Its latency is about three cycles, so long inputs are
// taken as three independent blocks, whose checksums are combined with tables.
struct InstructionKernel {
    static constexpr size_t kBlock = 256;

#if defined(__x86_64__)
    CNB_TARGET_CRC static uint64_t add_byte(uint64_t crc, uint8_t byte) {
        return _mm_crc32_u8(static_cast<uint32_t>(crc), byte);
    }
    CNB_TARGET_CRC static uint64_t add_word(uint64_t crc, uint64_t word) {
        return _mm_crc32_u64(crc, word);
    }
#else
    CNB_TARGET_CRC static uint64_t add_byte(uint64_t crc, uint8_t byte) {
        return __crc32cb(static_cast<uint32_t>(crc), byte);
    }
    CNB_TARGET_CRC static uint64_t add_word(uint64_t crc, uint64_t word) {
        return __crc32cd(static_cast<uint32_t>(crc), word);
    }
#endif

    // What a block of zeros makes of the checksum.
    static uint64_t skip_block(uint64_t crc) {
        static constexpr std::array kTables = {shift_table(8 * kBlock), shift_table(8 * kBlock - 8),
                                               shift_table(8 * kBlock - 16),
                                               shift_table(8 * kBlock - 24)};
        return kTables[0][crc & 0xFF] ^ kTables[1][crc >> 8 & 0xFF] ^ kTables[2][crc >> 16 & 0xFF] ^
               kTables[3][crc >> 24 & 0xFF];
    }

    template <class Source>
    static uint64_t add_lines(uint64_t crc, Source source, size_t lines) {
        const size_t end = lines * kLine;
        size_t at = 0;
        for (; at + 3 * kBlock <= end; at += 3 * kBlock) {
            uint64_t first = 0;
            uint64_t second = 0;
            uint64_t third = 0;
            for (size_t line = at; line < at + kBlock; line += kLine) {
                first = add_line_by_words<InstructionKernel>(first, source, line);
                second = add_line_by_words<InstructionKernel>(second, source, line + kBlock);
                third = add_line_by_words<InstructionKernel>(third, source, line + 2 * kBlock);
            }
            crc = skip_block(skip_block(skip_block(crc) ^ first) ^ second) ^ third;
        }
        for (; at < end; at += kLine) crc = add_line_by_words<InstructionKernel>(crc, source, at);
        return crc;
    }
};

}  // namespace cinnabar::crc

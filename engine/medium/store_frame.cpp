// store_frame for each CRC32C path. The whole lines of a payload go through the path's kernel,
// which copies and sums them in one pass. This file assembles the lines that the payload shares
// with the header, with other parts and with the zero fill.
#include "medium/store_frame.hpp"

#include <algorithm>
#include <array>
#include <cstring>

#include "base/check.hpp"
#include "format/layout.hpp"
#include "medium/copying_source.hpp"

namespace cinnabar::medium {
namespace {

using format::kLineBytes;

constexpr size_t kBeside = kLineBytes - sizeof(FrameWords);  // payload bytes of the first line
constexpr uint64_t kAboveChecksum = ~uint64_t{0xFFFFFFFF};

using LineWords = std::array<uint64_t, kLineBytes / 8>;

template <class Kernel>
uint64_t sum_first_line(uint32_t seed, const LineWords& line) {
    uint64_t sum = seed;
#pragma GCC unroll 8
    for (const uint64_t word : line) sum = Kernel::add_word(sum, word);
    return sum;
}

template <StoreKind kKind>
void put_first_line(std::byte* to, LineWords line, uint64_t sum) {
    line[1] |= sum;
#pragma GCC unroll 8
    for (size_t i = 0; i < line.size(); ++i) put<kKind>(to + 8 * i, line[i]);
}

// --- any number of parts -------------------------------------------------------------------------

// Lines that parts share are put together in a staging line.
template <class Kernel, StoreKind kKind>
class FrameWriter {
  public:
    FrameWriter(std::byte* to, const FrameWords& header, uint32_t seed)
        : to_(to), at_(to), sum_(seed) {
        std::copy(header.word.begin(), header.word.end(), staging_.begin());
        staging_[1] &= kAboveChecksum;
    }

    void add(Bytes part) {
        if (filled_ != 0) {
            const size_t length = std::min(part.size(), kLineBytes - filled_);
            stage(part.first(length));
            part = part.subspan(length);
            if (filled_ < kLineBytes) return;
            put_staged();
        }
        const size_t lines = part.size() / kLineBytes;
        sum_ = Kernel::add_lines(sum_, CopyingSource<kKind>{at_, part.data()}, lines);
        at_ += lines * kLineBytes;
        stage(part.subspan(lines * kLineBytes));
    }

    void finish() {
        if (filled_ != 0) put_staged();
        put_first_line<kKind>(to_, first_, sum_);
    }

  private:
    std::byte* staging() { return reinterpret_cast<std::byte*>(staging_.data()); }

    void stage(Bytes bytes) {
        if (!bytes.empty()) std::memcpy(staging() + filled_, bytes.data(), bytes.size());
        filled_ += bytes.size();
    }

    // The first line waits for the sum.
    void put_staged() {
        if (at_ == to_) {
            first_ = staging_;
            sum_ = sum_first_line<Kernel>(static_cast<uint32_t>(sum_), first_);
        } else {
            sum_ = crc::add_line_by_words<Kernel>(sum_, CopyingSource<kKind>{at_, staging()}, 0);
        }
        at_ += kLineBytes;
        staging_ = {};
        filled_ = 0;
    }

    std::byte* to_;
    std::byte* at_;
    uint64_t sum_;
    size_t filled_ = sizeof(FrameWords);
    LineWords staging_ = {};
    LineWords first_ = {};
};

template <class Kernel, StoreKind kKind>
void store_parts(std::byte* to, const FrameWords& header, std::span<const Bytes> parts,
                 uint32_t seed) {
    FrameWriter<Kernel, kKind> writer(to, header, seed);
    for (const Bytes part : parts) writer.add(part);
    writer.finish();
}

// --- one part, without staging -------------------------------------------------------------------

// The word at `offset` of `length` bytes that are followed by zeros. Nothing after them is read.
uint64_t word_or_less(const std::byte* from, size_t length, size_t offset) {
    if (offset + 8 <= length) return load_once<uint64_t>(from + offset);
    if (offset >= length) return 0;
    const size_t left = length - offset;
    from += offset;
    uint64_t word = 0;
    if ((left & 1) != 0) word = load_once<uint8_t>(from + left - 1);
    if ((left & 2) != 0) word = word << 16 | load_once<uint16_t>(from + (left & 4));
    if ((left & 4) != 0) word = word << 32 | load_once<uint32_t>(from);
    return word;
}

template <class Kernel, StoreKind kKind>
void store_one_part(std::byte* to, const FrameWords& header, Bytes payload, uint32_t seed) {
    const std::byte* from = payload.data();
    size_t left = payload.size();
    LineWords first = {header.word[0], header.word[1] & kAboveChecksum, header.word[2],
                       header.word[3]};
    if (left < kBeside) {
#pragma GCC unroll 4
        for (size_t i = 0; i < 4; ++i) first[4 + i] = word_or_less(from, left, 8 * i);
        return put_first_line<kKind>(to, first, sum_first_line<Kernel>(seed, first));
    }
#pragma GCC unroll 4
    for (size_t i = 0; i < 4; ++i) first[4 + i] = load_once<uint64_t>(from + 8 * i);
    const size_t lines = (left - kBeside) / kLineBytes;
    uint64_t sum = Kernel::add_lines(sum_first_line<Kernel>(seed, first),
                                     CopyingSource<kKind>{to + kLineBytes, from + kBeside}, lines);
    from += kBeside + lines * kLineBytes;
    left -= kBeside + lines * kLineBytes;
    if (left != 0) {
        std::byte* const last = to + (lines + 1) * kLineBytes;
#pragma GCC unroll 8
        for (size_t at = 0; at < kLineBytes; at += 8) {
            const uint64_t word = word_or_less(from, left, at);
            put<kKind>(last + at, word);
            sum = Kernel::add_word(sum, word);
        }
    }
    put_first_line<kKind>(to, first, sum);
}

#if defined(__x86_64__)

// --- one part, with AVX2 -------------------------------------------------------------------------
//
// After a fence the processor runs ahead only as far as its store queue reaches. With wide stores
// the next frame is summed and queued while the previous one is still on its way to the medium.

// The header with its checksum zero. Loaded by words, as the caller has just stored it: a wider
// load would wait until those stores have left for the cache.
CNB_TARGET_FOLD128 inline __m256i load_header(const FrameWords& header) {
    return _mm256_set_epi64x(static_cast<long long>(header.word[3]),
                             static_cast<long long>(header.word[2]),
                             static_cast<long long>(header.word[1] & kAboveChecksum),
                             static_cast<long long>(header.word[0]));
}

// The 16 bytes at `offset` of a payload that has 16 bytes or more and is followed by zeros. Near
// the end it loads the last 16 bytes and shifts them, so nothing after the payload is read.
CNB_TARGET_FOLD128 inline __m128i quarter_or_less(Bytes payload, size_t offset) {
    const size_t loaded_at = std::min(offset, payload.size() - 16);
    __m128i bytes = _mm_loadu_si128(reinterpret_cast<const __m128i*>(payload.data() + loaded_at));
    CNB_KEEP_LOADED("v", bytes);
    // A shuffle index from 0x80 on gives a zero byte, and below that its low four bits select.
    const __m128i in_order = _mm_set_epi64x(0x7F7E7D7C7B7A7978, 0x7776757473727170);
    const __m128i shift = _mm_set1_epi8(static_cast<char>(offset - loaded_at));
    return _mm_shuffle_epi8(bytes, _mm_adds_epu8(in_order, shift));
}

CNB_TARGET_FOLD128 inline __m256i half_or_less(Bytes payload, size_t offset) {
    if (offset + 32 <= payload.size()) return load_vector_once(payload.data() + offset);
    if (offset >= payload.size()) return _mm256_setzero_si256();
    return _mm256_set_m128i(quarter_or_less(payload, offset + 16),
                            quarter_or_less(payload, offset));
}

// This is kept apart, because its many registers would have to be saved for every record.
template <StoreKind kKind>
[[gnu::flatten, gnu::noinline]] CNB_TARGET_CRC void store_tiny(std::byte* to,
                                                               const FrameWords& header,
                                                               Bytes payload, uint32_t seed) {
    store_one_part<crc::InstructionKernel, kKind>(to, header, payload, seed);
}

template <class Kernel, StoreKind kKind>
CNB_TARGET_FOLD128 void store_one_part_wide(std::byte* to, const FrameWords& header, Bytes payload,
                                            uint32_t seed) {
    if (payload.size() < 16) return store_tiny<kKind>(to, header, payload, seed);
    const __m256i head = load_header(header);
    const __m256i beside = half_or_less(payload, 0);
    uint64_t sum = crc::add_vector(crc::add_vector(seed, head), beside);
    if (payload.size() > kBeside) {
        const size_t lines = (payload.size() - kBeside) / kLineBytes;
        sum = Kernel::add_lines(
            sum, CopyingSource<kKind>{to + kLineBytes, payload.data() + kBeside}, lines);
        if (const size_t at = kBeside + lines * kLineBytes; at != payload.size()) {
            const __m256i low = half_or_less(payload, at);
            const __m256i high = half_or_less(payload, at + 32);
            put<kKind>(to + sizeof header + at, low);
            put<kKind>(to + sizeof header + at + 32, high);
            sum = crc::add_vector(crc::add_vector(sum, low), high);
        }
    }
    put<kKind>(to + 32, beside);
    put<kKind>(to, head | _mm256_set_epi64x(0, 0, static_cast<long long>(sum), 0));
}

// --- one part, with the masked loads of AVX-512 --------------------------------------------------

// The header and what of the payload stands beside it. Bytes masked out are not read.
CNB_TARGET_FOLD512 inline __m512i load_first(const FrameWords& header, Bytes payload) {
    __m256i beside = _mm256_setzero_si256();
    if (!payload.empty()) {
        const size_t length = std::min(payload.size(), kBeside);
        const __mmask32 present = _bzhi_u32(~uint32_t{0}, static_cast<uint32_t>(length));
        beside = _mm256_maskz_loadu_epi8(present, payload.data());
        CNB_KEEP_LOADED("v", beside);
    }
    return _mm512_inserti64x4(_mm512_zextsi256_si512(load_header(header)), beside, 1);
}

CNB_TARGET_FOLD512 inline __m512i load_last(const std::byte* from, size_t length) {
    const __mmask64 present = _bzhi_u64(~uint64_t{0}, static_cast<uint32_t>(length));
    __m512i line = _mm512_maskz_loadu_epi8(present, from);
    CNB_KEEP_LOADED("v", line);
    return line;
}

CNB_TARGET_FOLD512 inline __m512i with_checksum(__m512i first, uint32_t sum) {
    constexpr __mmask16 kChecksum = 1 << 2;  // the third of the line's sixteen 32-bit words
    return _mm512_mask_set1_epi32(first, kChecksum, static_cast<int>(sum));
}

template <StoreKind kKind>
CNB_TARGET_FOLD512 inline void store_one_part_masked(std::byte* to, const FrameWords& header,
                                                     Bytes payload, uint32_t seed) {
    const __m512i first = load_first(header, payload);
    __m512i sum = first ^ _mm512_zextsi128_si512(crc::as_lane(seed));
    if (payload.size() > kBeside) {
        const CopyingSource<kKind> rest{to + kLineBytes, payload.data() + kBeside};
        const size_t length = payload.size() - kBeside;
        size_t at = 0;
        for (; at + kLineBytes <= length; at += kLineBytes)
            sum = crc::fold<512>(sum, rest.vector512(at));
        if (at != length) {
            const __m512i line = load_last(rest.from + at, length - at);
            put<kKind>(rest.to + at, line);
            sum = crc::fold<512>(sum, line);
        }
    }
    put<kKind>(to, with_checksum(first, static_cast<uint32_t>(crc::reduce(sum))));
}

#endif

// --- choice --------------------------------------------------------------------------------------

// Defines a path's functions, which are compiled for its instructions. The one for several parts is
// kept apart, so that a single record does not pay for its stack frame.
#define CNB_STORE_PATH(Name, TARGET, Kernel, ...)                                                \
    struct Name {                                                                                \
        template <StoreKind kKind>                                                               \
        [[gnu::flatten, gnu::noinline]] TARGET static void one(std::byte* to,                    \
                                                               const FrameWords& header,         \
                                                               Bytes payload, uint32_t seed) {   \
            __VA_ARGS__(to, header, payload, seed);                                              \
        }                                                                                        \
        template <StoreKind kKind>                                                               \
        [[gnu::flatten, gnu::noinline]] TARGET static void several(std::byte* to,                \
                                                                   const FrameWords& header,     \
                                                                   std::span<const Bytes> parts, \
                                                                   uint32_t seed) {              \
            store_parts<crc::Kernel, kKind>(to, header, parts, seed);                            \
        }                                                                                        \
    }

CNB_STORE_PATH(ByTable, , TableKernel, store_one_part<crc::TableKernel, kKind>);
CNB_STORE_PATH(ByInstruction, CNB_TARGET_CRC, InstructionKernel,
               store_one_part<crc::InstructionKernel, kKind>);
#if defined(__x86_64__)
CNB_STORE_PATH(ByFold128, CNB_TARGET_FOLD128, Fold128Kernel,
               store_one_part_wide<crc::Fold128Kernel, kKind>);
CNB_STORE_PATH(ByFold256, CNB_TARGET_FOLD256, Fold256Kernel,
               store_one_part_wide<crc::Fold256Kernel, kKind>);
CNB_STORE_PATH(ByFold512, CNB_TARGET_FOLD512, Fold512Kernel, store_one_part_masked<kKind>);
#endif

template <class Path>
void store_by(std::byte* to, const FrameWords& header, std::span<const Bytes> parts, uint32_t seed,
              StoreKind kind) {
    CNB_CHECK(reinterpret_cast<uintptr_t>(to) % kLineBytes == 0,
              {"to", reinterpret_cast<uintptr_t>(to)});
    if (kind == StoreKind::cached) {
        if (parts.size() == 1)
            return Path::template one<StoreKind::cached>(to, header, parts[0], seed);
        return Path::template several<StoreKind::cached>(to, header, parts, seed);
    }
    if (parts.size() == 1)
        return Path::template one<StoreKind::non_temporal>(to, header, parts[0], seed);
    Path::template several<StoreKind::non_temporal>(to, header, parts, seed);
}

void choose_and_store(std::byte* to, const FrameWords& header, std::span<const Bytes> parts,
                      uint32_t seed, StoreKind kind) {
    const StoreFrame here = store_frame_by(crc32c_path());
    store_frame_here.store(here, std::memory_order_relaxed);
    here(to, header, parts, seed, kind);
}

}  // namespace

constinit std::atomic<StoreFrame> store_frame_here = choose_and_store;

StoreFrame store_frame_by(Crc32cPath path) {
    CNB_CHECK(available(path), {"path", static_cast<uint64_t>(path)});
    switch (path) {
        case Crc32cPath::instruction: return store_by<ByInstruction>;
#if defined(__x86_64__)
        case Crc32cPath::fold128: return store_by<ByFold128>;
        case Crc32cPath::fold256: return store_by<ByFold256>;
        case Crc32cPath::fold512: return store_by<ByFold512>;
#endif
        default: return store_by<ByTable>;
    }
}

}  // namespace cinnabar::medium

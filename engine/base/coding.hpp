// Numbers in records and packets: little-endian ones of a fixed width, and varints (LEB128).
#pragma once

#include <bit>
#include <cstdint>
#include <cstring>
#include <span>
#include <string_view>

#include "cinnabar/result.hpp"

namespace cinnabar {

static_assert(std::endian::native == std::endian::little);

inline std::string_view as_text(Bytes bytes) {
    return {reinterpret_cast<const char*>(bytes.data()), bytes.size()};
}

// The lowest `width` bytes of the number. The result refers to the number.
inline Bytes fixed_bytes(const uint64_t& number, size_t width = sizeof(uint64_t)) {
    return {reinterpret_cast<const std::byte*>(&number), width};
}

constexpr size_t varint_bytes(uint64_t number) {
    return (static_cast<size_t>(std::bit_width(number | 1)) + 6) / 7;
}

// Calls `put` with each byte.
template <class Put>
void emit_varint(uint64_t number, const Put& put) {
    for (; number >= 0x80; number >>= 7) put(static_cast<char>(number | 0x80));
    put(static_cast<char>(number));
}

template <class Buffer>
void put_varint(Buffer& out, uint64_t number) {
    emit_varint(number, [&](char byte) { out += byte; });
}

// The length as a varint, and then the bytes.
template <class Buffer>
void put_string(Buffer& out, std::string_view text) {
    put_varint(out, text.size());
    out += text;
}

// It fails at a read beyond the end, and at a malformed number. All reads then return zero or
// nothing, so a caller checks is_right() once, at the end.
class ByteReader {
  public:
    explicit ByteReader(std::string_view bytes) : rest_(bytes) {}

    bool is_right() const { return is_right_; }
    bool has_read_all() const { return is_right_ && rest_.empty(); }
    std::string_view rest() const { return rest_; }

    // The reader fails unless the condition holds. Returns is_right().
    bool require(bool condition) {
        if (!condition) [[unlikely]] {
            is_right_ = false;
            rest_ = {};
        }
        return is_right_;
    }

    std::string_view bytes(uint64_t count) {
        if (!require(count <= rest_.size())) return {};
        const std::string_view taken(rest_.data(), count);
        rest_.remove_prefix(count);
        return taken;
    }

    // The width is from 1 to 8.
    uint64_t fixed(size_t width = sizeof(uint64_t)) {
        uint64_t number = 0;
        if (const std::string_view taken = bytes(width); is_right_)
            std::memcpy(&number, taken.data(), width);
        return number;
    }

    // As in protobuf, it has up to ten bytes, and bits beyond the 64th are dropped.
    uint64_t varint() {
        uint64_t number = 0;
        for (unsigned shift = 0; require(shift < 64 && !rest_.empty()); shift += 7) {
            const auto byte = static_cast<uint8_t>(rest_.front());
            rest_.remove_prefix(1);
            number |= uint64_t{byte & 0x7FU} << shift;
            if (byte < 0x80) return number;
        }
        return 0;
    }

    // It accepts only what put_varint writes.
    uint64_t shortest_varint() {
        const std::string_view before = rest_;
        const uint64_t number = varint();
        const size_t length = before.size() - rest_.size();
        return require(length == varint_bytes(number) && (length < 10 || before[9] == 1)) ? number
                                                                                          : 0;
    }

  private:
    std::string_view rest_;
    bool is_right_ = true;
};

}  // namespace cinnabar

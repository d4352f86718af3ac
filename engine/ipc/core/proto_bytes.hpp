// Protobuf's wire format without generated messages, for the packets of every transaction. Building
// and parsing those messages took a fifth of a commit. Field numbers are at most 15, unless a
// method says otherwise.
#pragma once

#include <array>
#include <cstdint>
#include <memory>
#include <string_view>

#include "base/coding.hpp"

namespace cinnabar::ipc {

enum class WireType : uint8_t { varint = 0, fixed64 = 1, bytes = 2, fixed32 = 5 };

// As in proto3, it leaves out numbers that are 0. Up to 512 bytes need no allocation.
// NOLINTNEXTLINE(cppcoreguidelines-pro-type-member-init): bytes are written before they are read.
class ProtoWriter {
  public:
    ProtoWriter() = default;  // NOLINT(cppcoreguidelines-pro-type-member-init)
    ProtoWriter(const ProtoWriter&) = delete;

    std::string_view view() const { return {begin_, size()}; }
    size_t size() const { return static_cast<size_t>(at_ - begin_); }
    void clear() { at_ = begin_; }

    void number(uint8_t field, uint64_t value) {
        if (value != 0) stated_number(field, value);
    }
    [[gnu::always_inline]] void stated_number(uint8_t field, uint64_t value) {
        at_ = put_varint(put_key(field, WireType::varint), value);
    }
    // As number(), for a field above 15.
    void high_number(uint8_t field, uint64_t value) {
        if (value == 0) return;
        reserve(kFieldBytesMax + 1);
        at_ = put_varint(put_varint(at_, uint64_t{field} << 3), value);
    }
    void fixed(uint8_t field, uint64_t value) {
        if (value == 0) return;
        at_ = put_key(field, WireType::fixed64);
        packed_fixed(value);
    }
    void bytes(uint8_t field, std::string_view value) {
        at_ = put_varint(put_key(field, WireType::bytes), value.size());
        append(value);
    }
    // The body writes the fields of a message, or the elements of a packed list.
    template <class Body>
    void nested(uint8_t field, const Body& body) {
        at_ = put_key(field, WireType::bytes) + 1;
        const size_t begin = size();
        body();
        const size_t length = size() - begin;
        if (length < kMoreBit)
            begin_[begin - 1] = static_cast<char>(length);
        else
            put_long_length(begin);
    }
    void packed_number(uint64_t value) {
        reserve(kFieldBytesMax);
        at_ = put_varint(at_, value);
    }
    void packed_fixed(uint64_t value) { append(as_text(fixed_bytes(value))); }
    // Begins a field whose bytes follow, perhaps outside of this buffer.
    void header(uint8_t field, size_t length) {
        at_ = put_varint(put_key(field, WireType::bytes), length);
    }
    void append(std::string_view raw) {
        reserve(raw.size());
        at_ += raw.copy(at_, raw.size());
    }

  private:
    static constexpr size_t kFieldBytesMax = 11;
    static constexpr uint64_t kMoreBit = 0x80;

    static char* put_varint(char* at, uint64_t value) {
        emit_varint(value, [&](char byte) { *at++ = byte; });
        return at;
    }
    char* put_key(uint8_t field, WireType type) {
        reserve(kFieldBytesMax);
        *at_ = static_cast<char>(field << 3 | static_cast<uint8_t>(type));
        return at_ + 1;
    }
    void reserve(size_t more) {
        if (static_cast<size_t>(end_ - at_) < more) [[unlikely]]
            grow(more);
    }
    void grow(size_t more);
    void put_long_length(size_t begin);

    std::array<char, 512> local_;
    std::unique_ptr<char[]> heap_;  // NOLINT(*-avoid-c-arrays)
    char *begin_ = local_.data(), *at_ = begin_, *end_ = begin_ + local_.size();
};

// Goes through the fields of one message. Malformed bytes end that, and clear the flag.
class ProtoReader {
  public:
    ProtoReader(std::string_view bytes, bool& is_right)
        : at_(bytes.data()), end_(at_ + bytes.size()), is_right_(is_right) {}

    // Returns the next field's number, or 0 at the end.
    uint64_t next() {
        if (at_ == end_) return 0;
        const uint64_t key = varint();
        type_ = static_cast<WireType>(key & 7);
        if (type_ == WireType::varint)
            number_ = varint();
        else if (type_ == WireType::bytes)
            bytes_ = take(varint());
        else
            number_ = fixed(type_);
        if (key >> 3 == 0) refuse();
        return is_right_ ? key >> 3 : 0;
    }
    // Takes the next field if it is this one, and a number. That is quicker than next().
    uint64_t take_number(uint8_t field) {
        if (at_ == end_ || *at_ != static_cast<char>(field << 3)) return 0;
        ++at_;
        return varint();
    }
    // A field of another type counts as missing.
    uint64_t number() const { return type_ == WireType::bytes ? 0 : number_; }
    uint32_t number32() const { return static_cast<uint32_t>(number()); }
    bool flag() const { return number() != 0; }
    std::string_view bytes() const {
        return type_ == WireType::bytes ? bytes_ : std::string_view();
    }
    ProtoReader nested() const { return {bytes(), is_right_}; }
    // A list of numbers may be packed or not.
    template <class Visit>
    void for_each_number(WireType type, const Visit& visit) const {
        if (type_ != WireType::bytes) return visit(number_);
        for (ProtoReader list = nested(); list.at_ != list.end_;)
            visit(type == WireType::varint ? list.varint() : list.fixed(type));
    }

    void require(bool condition) { is_right_ = is_right_ && condition; }

  private:
    uint64_t varint() {
        if (at_ != end_ && static_cast<signed char>(*at_) >= 0) [[likely]]
            return static_cast<uint8_t>(*at_++);
        return long_varint();
    }
    std::string_view take(uint64_t length) {
        if (length > static_cast<uint64_t>(end_ - at_)) return refuse(), std::string_view();
        at_ += length;
        return {at_ - length, length};
    }
    void refuse() {
        is_right_ = false;
        at_ = end_;
    }
    uint64_t long_varint();
    uint64_t fixed(WireType type);

    const char *at_, *end_;
    bool& is_right_;
    WireType type_ = WireType::varint;
    uint64_t number_ = 0;
    std::string_view bytes_;
};

}  // namespace cinnabar::ipc

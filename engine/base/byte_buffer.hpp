// A growing sequence of bytes for the records that every commit encodes. Unlike with std::string,
// an append is inlined, and one of a few bytes becomes a plain store.
#pragma once

#include <algorithm>
#include <cstddef>
#include <cstring>
#include <memory>
#include <string_view>
#include <utility>

#include "base/check.hpp"

namespace cinnabar {

class ByteBuffer {
  public:
    ByteBuffer() = default;
    ByteBuffer(ByteBuffer&& other) noexcept { swap(other); }
    ByteBuffer& operator=(ByteBuffer&& other) noexcept {
        swap(other);
        return *this;
    }
    ~ByteBuffer() = default;

    // The bytes must not be part of this buffer.
    void append(const void* bytes, size_t length) {
        if (length == 0) return;
        reserve(size_ + length);
        std::memcpy(data_.get() + std::exchange(size_, size_ + length), bytes, length);
    }
    void operator+=(std::string_view text) { append(text.data(), text.size()); }
    void operator+=(char byte) { append(&byte, 1); }

    void reserve(size_t bytes) {
        if (bytes > capacity_) [[unlikely]]
            grow(bytes);
    }
    // These keep the memory.
    void truncate(size_t bytes) {
        CNB_CHECK(bytes <= size_, {"bytes", bytes});
        size_ = bytes;
    }
    void clear() { size_ = 0; }
    void swap(ByteBuffer& other) noexcept {
        data_.swap(other.data_);
        std::swap(size_, other.size_);
        std::swap(capacity_, other.capacity_);
    }

    const char* data() const { return data_.get(); }
    size_t size() const { return size_; }
    size_t capacity() const { return capacity_; }
    bool empty() const { return size_ == 0; }
    // NOLINTNEXTLINE(google-explicit-constructor): std::string has the same conversion.
    operator std::string_view() const { return {data(), size_}; }

  private:
    [[gnu::noinline]] void grow(size_t bytes) {
        constexpr size_t kCapacityMin = 128;
        const size_t capacity = std::max({bytes, 2 * capacity_, kCapacityMin});
        auto larger = std::make_unique_for_overwrite<char[]>(capacity);
        std::copy_n(data_.get(), size_, larger.get());
        data_ = std::move(larger);
        capacity_ = capacity;
    }

    std::unique_ptr<char[]> data_;
    size_t size_ = 0, capacity_ = 0;
};

}  // namespace cinnabar

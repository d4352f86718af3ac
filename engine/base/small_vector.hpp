// A vector that holds its first N elements without allocating. A commit builds many short lists.
#pragma once

#include <algorithm>
#include <cstddef>
#include <initializer_list>
#include <iterator>
#include <memory>
#include <type_traits>
#include <utility>
#include <vector>

#include "base/check.hpp"

namespace cinnabar {

// As with std::vector, growth invalidates references. So does a move, which leaves its source
// empty.
template <class T, size_t N>
class SmallVector {
  public:
    // NOLINTBEGIN(readability-identifier-naming): the standard's names
    using value_type = T;
    using iterator = T*;
    using const_iterator = const T*;
    // NOLINTEND(readability-identifier-naming)

    SmallVector() {}  // NOLINT(modernize-use-equals-default): the union would delete it.
    template <std::input_iterator Iterator>
    SmallVector(Iterator first, Iterator last) : SmallVector() {
        for (; first != last; ++first) emplace_back(*first);
    }
    SmallVector(std::initializer_list<T> all) : SmallVector(all.begin(), all.end()) {}
    // NOLINTNEXTLINE(google-explicit-constructor): it stands in for a vector.
    SmallVector(const std::vector<T>& all) : SmallVector(all.begin(), all.end()) {}
    SmallVector(const SmallVector& other) : SmallVector(other.begin(), other.end()) {}
    SmallVector(SmallVector&& other) noexcept { take(other); }
    SmallVector& operator=(const SmallVector& other) {
        if (this == &other) return *this;
        clear();
        for (const T& element : other) emplace_back(element);
        return *this;
    }
    SmallVector& operator=(SmallVector&& other) noexcept {
        if (this == &other) return *this;
        clear();
        free_heap();
        take(other);
        return *this;
    }
    ~SmallVector() {
        clear();
        free_heap();
    }

    T* begin() { return data_; }
    const T* begin() const { return data_; }
    T* end() { return data_ + size_; }
    const T* end() const { return data_ + size_; }
    size_t size() const { return size_; }
    bool empty() const { return size_ == 0; }
    const T& at(size_t index) const {
        CNB_CHECK(index < size_, {"index", index});
        return data_[index];
    }
    T& operator[](size_t index) { return const_cast<T&>(at(index)); }
    const T& operator[](size_t index) const { return at(index); }
    T& front() { return (*this)[0]; }
    const T& front() const { return at(0); }
    T& back() { return (*this)[size_ - 1]; }
    const T& back() const { return at(size_ - 1); }

    // These return the new element. The argument must not be an element.
    template <class... Arguments>
    T& emplace_back(Arguments&&... arguments) {
        if (size_ == capacity_) [[unlikely]]
            grow();
        T* const added = std::construct_at(end(), std::forward<Arguments>(arguments)...);
        ++size_;
        return *added;
    }
    T* push_back(const T& value) { return &emplace_back(value); }
    T* push_back(T&& value) { return &emplace_back(std::move(value)); }
    T* insert(const T* before, T value) {
        const ptrdiff_t index = before - begin();
        emplace_back(std::move(value));
        std::rotate(begin() + index, end() - 1, end());
        return begin() + index;
    }

    // Returns how many it has removed.
    template <class Test>
    size_t erase_if(const Test& test) {
        const size_t before = size_;
        truncate(std::remove_if(begin(), end(), test));
        return before - size_;
    }
    // It keeps the memory.
    void clear() { truncate(begin()); }

    friend bool operator==(const SmallVector& one, const SmallVector& other) {
        return std::ranges::equal(one, other);
    }

  private:
    bool is_on_heap() const { return capacity_ != N; }
    void truncate(T* from) {
        std::destroy(from, end());
        size_ = static_cast<uint32_t>(from - begin());
    }
    void free_heap() {
        if (is_on_heap()) std::allocator<T>().deallocate(data_, capacity_);
    }
    // This object has no elements and no memory.
    void take(SmallVector& other) {
        size_ = other.size_;
        capacity_ = std::exchange(other.capacity_, N);
        data_ = is_on_heap() ? std::exchange(other.data_, other.local_) : local_;
        for (size_t i = 0; !is_on_heap() && i < N && i < size_; ++i) {
            std::construct_at(local_ + i, std::move(other.local_[i]));
            std::destroy_at(other.local_ + i);
        }
        other.size_ = 0;
    }
    [[gnu::noinline]] void grow() {
        static_assert(std::is_nothrow_move_constructible_v<T>);
        CNB_CHECK(capacity_ <= UINT32_MAX / 2);
        T* const larger = std::allocator<T>().allocate(size_t{2} * capacity_);
        std::uninitialized_move(begin(), end(), larger);
        std::destroy(begin(), end());
        free_heap();
        data_ = larger;
        capacity_ *= 2;
    }

    T* data_ = local_;
    uint32_t size_ = 0, capacity_ = N;
    union {
        T local_[N];  // Unused elements are not initialised, because most lists stay empty.
    };
};

}  // namespace cinnabar

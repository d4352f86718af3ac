// A vector that holds its first N elements without allocating. It is for small, plain values: a
// local commit builds many short lists of them.
#pragma once

#include <cstddef>
#include <memory>
#include <type_traits>
#include <vector>

#include "base/check.hpp"

namespace cinnabar {

// As with std::vector, push_back() invalidates references, and a vector that was moved from has
// unspecified elements.
template <class T, size_t N>
class SmallVector {
    static_assert(std::is_trivially_copyable_v<T>);

  public:
    T* begin() { return local_.size > N ? heap_.data() : local_.elements; }
    const T* begin() const { return local_.size > N ? heap_.data() : local_.elements; }
    T* end() { return begin() + size(); }
    const T* end() const { return begin() + size(); }
    size_t size() const { return local_.size > N ? heap_.size() : local_.size; }
    bool empty() const { return size() == 0; }

    const T& at(size_t index) const {
        CNB_CHECK(index < size(), {"index", index});
        return begin()[index];
    }

    // Returns the new element.
    T* push_back(const T& value) {
        if (local_.size < N) return std::construct_at(local_.elements + local_.size++, value);
        return push_to_heap(value);
    }
    void clear() {
        local_.size = 0;
        heap_.clear();
    }

  private:
    // Unused elements are not initialised, because most lists stay empty.
    struct Local {
        Local() {}  // NOLINT(modernize-use-equals-default): the union would delete it.
        Local(const Local& other) { *this = other; }
        Local& operator=(const Local& other) {
            if (this == &other) return *this;
            size = other.size;
            if (size <= N) std::uninitialized_copy_n(other.elements, size, elements);
            return *this;
        }
        ~Local() = default;

        size_t size = 0;  // It stays at N + 1 once the elements are on the heap.
        union {
            T elements[N];
        };
    };

    [[gnu::noinline]] T* push_to_heap(const T& value) {
        if (local_.size == N) heap_.assign(local_.elements, local_.elements + N);
        local_.size = N + 1;
        return &heap_.emplace_back(value);
    }

    std::vector<T> heap_;
    Local local_;
};

}  // namespace cinnabar

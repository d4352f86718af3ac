// An allocator that keeps a thread's freed objects for it. A round frees dozens of one type at
// once, and glibc's own cache takes only seven.
#pragma once

#include <cstddef>
#include <new>
#include <utility>

#include "base/thread_exit.hpp"

namespace cinnabar {

template <class T>
class Recycling {
  public:
    using value_type = T;  // NOLINT(readability-identifier-naming)

    Recycling() = default;
    template <class Other>
    Recycling(const Recycling<Other>& /*other*/) {}  // NOLINT(google-explicit-constructor)
    friend bool operator==(Recycling, Recycling) = default;

    static T* allocate(size_t count) {
        static_assert(alignof(T) <= __STDCPP_DEFAULT_NEW_ALIGNMENT__);
        return static_cast<T*>(
            count == 1 && stock.first != nullptr ? take() : ::operator new(count* kBytes));
    }
    static void deallocate(T* memory, size_t count) {
        if (count != 1 || (stock.room == 0 && !open_stock()))
            return ::operator delete(static_cast<void*>(memory));
        stock.first = ::new (static_cast<void*>(memory)) Free{stock.first};
        --stock.room;
    }

  private:
    struct Free {
        Free* next;
    };
    struct Stock {
        Free* first;
        size_t room;
        bool was_opened;
    };
    static constexpr size_t kBytes = sizeof(T) < sizeof(Free) ? sizeof(Free) : sizeof(T);
#ifdef __SANITIZE_ADDRESS__
    static constexpr size_t kStockMax = 0;  // A stock would hide a use after free.
#else
    static constexpr size_t kStockMax = 96;
#endif

    static void* take() {
        ++stock.room;
        return std::exchange(stock.first, stock.first->next);
    }
    static bool open_stock() {
        if (!std::exchange(stock.was_opened, true) && kAtExit.set(&stock)) stock.room = kStockMax;
        return stock.room != 0;
    }
    static void close_stock(void* /*stock*/) {
        while (stock.first != nullptr) ::operator delete(take());
        stock.room = 0;
    }

    static inline constinit thread_local Stock stock = {};
    static inline const AtThreadExit kAtExit{close_stock};
};

}  // namespace cinnabar

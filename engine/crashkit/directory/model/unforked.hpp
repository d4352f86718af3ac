// Memory that a forked child does not inherit. Each recovery is a fork, which otherwise copies the
// page tables of the whole recording. The child must neither use nor free such memory.
#pragma once

#include <sys/mman.h>

#include <cstddef>
#include <memory>
#include <new>
#include <vector>

namespace cinnabar::crash::directory {

template <class T>
struct Unforked {
    using value_type = T;  // NOLINT(readability-identifier-naming): the standard's name

    // A smaller block comes from the heap.
    static constexpr size_t kMappedBytes = size_t{256} << 10;

    Unforked() = default;
    template <class Other>
    explicit Unforked(const Unforked<Other>&) {}

    T* allocate(size_t count) {
        if (count * sizeof(T) < kMappedBytes) return std::allocator<T>().allocate(count);
        void* at = ::mmap(nullptr, count * sizeof(T), PROT_READ | PROT_WRITE,
                          MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
        if (at == MAP_FAILED) throw std::bad_alloc();
        ::madvise(at, count * sizeof(T), MADV_DONTFORK);
        return static_cast<T*>(at);
    }

    void deallocate(T* at, size_t count) {
        if (count * sizeof(T) < kMappedBytes) return std::allocator<T>().deallocate(at, count);
        ::munmap(at, count * sizeof(T));
    }

    friend bool operator==(const Unforked&, const Unforked&) = default;
};

template <class T>
using UnforkedVector = std::vector<T, Unforked<T>>;

}  // namespace cinnabar::crash::directory

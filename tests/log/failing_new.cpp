// Replaces operator new, as the sanitizers do. So a program cannot have both.
#include "failing_new.hpp"

#include <cstdlib>
#include <new>

constinit thread_local size_t allocations_until_failure = 0;

// NOLINTBEGIN(*-no-malloc)
void* operator new(size_t bytes) {
    if (allocations_until_failure != 0 && --allocations_until_failure == 0) {
        const std::new_handler handler = std::get_new_handler();
        if (handler == nullptr) throw std::bad_alloc();
        handler();
    }
    if (void* const memory = std::malloc(bytes)) return memory;
    throw std::bad_alloc();
}
[[gnu::noinline]] void operator delete(void* memory) noexcept {
    std::free(memory);
}
[[gnu::noinline]] void operator delete(void* memory, size_t /*bytes*/) noexcept {
    std::free(memory);
}
// NOLINTEND(*-no-malloc)

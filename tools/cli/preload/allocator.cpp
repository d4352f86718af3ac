// The library's own operator new, which exports.map keeps private. The workload's allocator cannot
// serve: it may allocate in the tested file, or be the very code that a breakpoint has interrupted.
#include <cstddef>
#include <new>

// NOLINTBEGIN(bugprone-reserved-identifier,readability-identifier-naming)
extern "C" void* __libc_malloc(size_t bytes);
extern "C" void __libc_free(void* block);
// NOLINTEND(bugprone-reserved-identifier,readability-identifier-naming)

void* operator new(size_t bytes) {
    if (void* block = __libc_malloc(bytes)) return block;
    throw std::bad_alloc();
}

void operator delete(void* block) noexcept {
    __libc_free(block);
}

void operator delete(void* block, size_t /*bytes*/) noexcept {
    __libc_free(block);
}

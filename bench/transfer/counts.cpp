// Counts the calls of operator new, and those that take a mutex or a shared lock in the engine. Its
// spinning mutexes are not counted.
#include <pthread.h>
#include <sys/resource.h>

#include <atomic>
#include <cstdlib>
#include <new>

#include "transfer/counts.hpp"

namespace {

std::atomic<bool> is_counting = false;
std::atomic<uint64_t> allocations = 0, mutexes = 0;

void count(std::atomic<uint64_t>& counter) {
    if (is_counting.load(std::memory_order_relaxed)) ++counter;
}

}  // namespace

// NOLINTBEGIN(*-reserved-identifier,*-no-malloc,cert-dcl*,readability-identifier-naming)
extern "C" int __real_pthread_mutex_lock(pthread_mutex_t* mutex);
extern "C" int __wrap_pthread_mutex_lock(pthread_mutex_t* mutex) {
    count(mutexes);
    return __real_pthread_mutex_lock(mutex);
}

extern "C" int __real_pthread_rwlock_rdlock(pthread_rwlock_t* lock);
extern "C" int __wrap_pthread_rwlock_rdlock(pthread_rwlock_t* lock) {
    count(mutexes);
    return __real_pthread_rwlock_rdlock(lock);
}

void* operator new(size_t bytes) {
    count(allocations);
    if (void* const memory = std::malloc(bytes)) return memory;
    throw std::bad_alloc();
}
void operator delete(void* memory) noexcept {
    std::free(memory);
}
void operator delete(void* memory, size_t /*bytes*/) noexcept {
    std::free(memory);
}
// NOLINTEND(*-reserved-identifier,*-no-malloc,cert-dcl*,readability-identifier-naming)

namespace cinnabar::transfer_bench {

Counts count_so_far() {
    is_counting = true;
    rusage usage = {};
    ::getrusage(RUSAGE_SELF, &usage);
    return {allocations, mutexes, static_cast<uint64_t>(usage.ru_nvcsw + usage.ru_nivcsw)};
}

}  // namespace cinnabar::transfer_bench

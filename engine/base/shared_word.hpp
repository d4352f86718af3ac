// Words of a mapped file that one process stores and others load.
#pragma once

#include <atomic>
#include <cstdint>

namespace cinnabar {

// The mapping may be read-only.
inline uint64_t load_shared(const uint64_t& word) {
    return std::atomic_ref(const_cast<uint64_t&>(word)).load(std::memory_order_acquire);
}

inline void store_shared(uint64_t& word, uint64_t value) {
    std::atomic_ref(word).store(value, std::memory_order_release);
}

// Orders the loads before it with those after it. ThreadSanitizer refuses fences, and does not see
// the other process in any case.
inline void order_loads() {
#if !defined(__SANITIZE_THREAD__)
    std::atomic_thread_fence(std::memory_order_acquire);
#endif
}

// For a word that several threads raise.
inline void raise_shared(uint64_t& word, uint64_t value) {
    uint64_t now = load_shared(word);
    while (now < value &&
           !std::atomic_ref(word).compare_exchange_weak(now, value, std::memory_order_release)) {
    }
}

}  // namespace cinnabar

// Waiting for a stated number of nanoseconds without leaving the processor, by its time-stamp
// counter: a clock call costs as much as the delays that are to be modelled.
#pragma once

#if defined(__x86_64__)
#include <x86intrin.h>
#endif

#include <cstdint>

#include "medium/spin_pause.hpp"

namespace cinnabar::medium {

#if defined(__x86_64__)
inline uint64_t read_ticks() {
    return __rdtsc();
}
inline void finish_earlier_instructions() {
    _mm_lfence();
}
#else
// The generic timer runs at 25 MHz on some processors, so a wait may be off by 40 ns.
inline uint64_t read_ticks() {
    uint64_t ticks = 0;
    asm volatile("mrs %0, cntvct_el0" : "=r"(ticks));
    return ticks;
}
inline void finish_earlier_instructions() {
    asm volatile("isb" ::: "memory");
}
#endif

// Counter ticks in so many nanoseconds, rounded up. The counter is measured at the first call of
// the process, which takes some milliseconds.
uint64_t ticks_of_ns(uint64_t ns);

// Returns when `ticks` have passed since everything before the call was done.
inline void wait_ticks(uint64_t ticks) {
    if (ticks == 0) return;
    finish_earlier_instructions();  // Otherwise the counter may be read during an earlier fence.
    const uint64_t start = read_ticks();
    while (read_ticks() - start < ticks) spin_pause();
}

}  // namespace cinnabar::medium

// The benchmark's clock: the processor's time stamp counter where it is invariant, clock_gettime
// elsewhere. What one reading costs is measured and printed, and subtracted from nothing.
#pragma once

#include <time.h>

#if defined(__x86_64__)
#include <x86intrin.h>
#endif

#include <cstdint>

namespace cinnabar::bench {

class Clock {
  public:
    // Compares the counter with CLOCK_MONOTONIC for some milliseconds.
    static Clock calibrated();

    bool counts_cycles() const { return cycles_; }
    double ns_of(uint64_t ticks) const { return static_cast<double>(ticks) * ns_per_tick_; }
    uint64_t ticks_of(uint64_t ns) const {
        return static_cast<uint64_t>(static_cast<double>(ns) / ns_per_tick_);
    }

#if defined(__x86_64__)
    // A reading that neither waits for earlier instructions nor holds up later ones.
    uint64_t now() const {
        return cycles_ ? __rdtsc() : monotonic_ns();
    }

    // A pair around one operation. begin() lets nothing behind it start early; end() waits until
    // everything before it was carried out, the stores that a force's fence pushes out included.
    // Neither rdtscp nor lfence waits for them, not even behind an sfence: without the mfence an
    // engine was charged for them only if it has an atomic operation behind its fence.
    uint64_t begin() const {
        const uint64_t ticks = now();
        _mm_lfence();
        return ticks;
    }
    uint64_t end() const {
        _mm_mfence();
        if (!cycles_) return monotonic_ns();
        unsigned processor;
        const uint64_t ticks = __rdtscp(&processor);
        _mm_lfence();
        return ticks;
    }

    // The pause in the body of a spin loop.
    static void pause() {
        _mm_pause();
    }
#else
    // The same on aarch64, where the clock is always clock_gettime.
    uint64_t now() const {
        return monotonic_ns();
    }
    uint64_t begin() const {
        const uint64_t ticks = now();
        asm volatile("isb" ::: "memory");
        return ticks;
    }
    uint64_t end() const {
        asm volatile("dsb sy; isb" ::: "memory");
        return now();
    }
    static void pause() {
        asm volatile("isb" ::: "memory");
    }
#endif

    // What a begin() and end() around nothing shows, in ns: the least that a latency can read.
    double timer_ns() const;
    // What readings differ by is a multiple of it, in ns: some counters move in steps.
    double step_ns() const;

    static uint64_t monotonic_ns() {
        timespec t;
        clock_gettime(CLOCK_MONOTONIC, &t);
        return static_cast<uint64_t>(t.tv_sec) * 1'000'000'000u + static_cast<uint64_t>(t.tv_nsec);
    }

  private:
    bool cycles_ = false;
    double ns_per_tick_ = 1.0;
};

inline double now_us(clockid_t clock = CLOCK_MONOTONIC) {
    timespec time = {};
    ::clock_gettime(clock, &time);
    return static_cast<double>(time.tv_sec) * 1e6 + static_cast<double>(time.tv_nsec) / 1e3;
}

// Returns how many microseconds `work` takes.
template <class Work>
double time_us(const Work& work, clockid_t clock = CLOCK_MONOTONIC) {
    const double began = now_us(clock);
    work();
    return now_us(clock) - began;
}

}  // namespace cinnabar::bench

// A counting semaphore. That of libstdc++ 12 spins before it sleeps, and can lose a wake-up.
#pragma once

#include <semaphore.h>
#include <unistd.h>

#include <cerrno>
#include <chrono>
#include <ctime>

namespace cinnabar::os {

class Semaphore {
  public:
    using Time = std::chrono::steady_clock::time_point;

    Semaphore() { ::sem_init(&count_, 0, 0); }
    Semaphore(const Semaphore&) = delete;
    Semaphore& operator=(const Semaphore&) = delete;
    ~Semaphore() { ::sem_destroy(&count_); }

    void release() { ::sem_post(&count_); }
    // Returns false at the deadline.
    bool acquire(Time deadline = Time::max()) {
        constexpr long kNsPerSecond = 1'000'000'000;
        if (deadline == Time::max()) return TEMP_FAILURE_RETRY(::sem_wait(&count_)) == 0;
        const long ns = std::chrono::nanoseconds(deadline.time_since_epoch()).count();
        const timespec limit = {.tv_sec = ns / kNsPerSecond, .tv_nsec = ns % kNsPerSecond};
        return TEMP_FAILURE_RETRY(::sem_clockwait(&count_, CLOCK_MONOTONIC, &limit)) == 0;
    }

  private:
    sem_t count_ = {};
};

}  // namespace cinnabar::os

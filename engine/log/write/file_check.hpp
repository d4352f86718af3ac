// Decides when a force looks whether the pool's file still exists and is still the pool.
//
// The writer keeps a file alive that rm or mv has taken away, and could go on acknowledging records
// that no later open will find. A look costs a few system calls, so a force looks only if the last
// look is a quarter of a second old. Any thread may call the methods.
#pragma once

#include <atomic>
#include <cstdint>
#include <ctime>
#include <functional>
#include <utility>

#include "cinnabar/result.hpp"

namespace cinnabar::log {

class FileCheck {
  public:
    // `look` fails only if the file is lost. It is empty if there is no file.
    explicit FileCheck(std::function<Result<void>()> look)
        : look_(std::move(look)), due_ns_(look_ ? now_ns() + kPeriodNs : INT64_MAX) {}

    bool is_due() const { return now_ns() >= due_ns_.load(std::memory_order_relaxed); }

    // The check stays due until a look has succeeded, so no thread relies on one in progress.
    Result<void> run() {
        if (!look_) return {};
        const int64_t began_ns = now_ns();
        return look_().map([&] { due_ns_.store(began_ns + kPeriodNs, std::memory_order_relaxed); });
    }

  private:
    static constexpr int64_t kPeriodNs = 250'000'000;

    // The coarse clock is a few loads, which hide behind the fence of the previous force.
    static int64_t now_ns() {
        timespec now;
        ::clock_gettime(CLOCK_MONOTONIC_COARSE, &now);
        return now.tv_sec * 1'000'000'000 + now.tv_nsec;
    }

    const std::function<Result<void>()> look_;
    std::atomic<int64_t> due_ns_;
};

}  // namespace cinnabar::log

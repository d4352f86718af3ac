// The thread that forces a pool for callers that do not wait. It starts at the first request, or at
// once if lazy records are forced after a delay. Any thread may call the methods.
//
// An event loop makes a new request for each one that has completed. If the next round began at
// once, the loop's requests would take turns in two halves, each with a sync of its own. So after a
// round the thread yields until as many requests are pending as were in flight, within the limits
// of CommitDelay.
#pragma once

#include <atomic>
#include <chrono>
#include <condition_variable>
#include <functional>
#include <mutex>
#include <optional>
#include <thread>

#include "cinnabar/result.hpp"

namespace cinnabar::log {

// Which records a round of the forcer makes durable.
enum class Due : uint8_t { requested, published };

class Forcer {
  public:
    // A round for all published records begins at least once in each `period`.
    Forcer(std::function<void(Due)> round, std::optional<std::chrono::nanoseconds> period)
        : round_(std::move(round)), period_(period) {}
    Forcer(const Forcer&) = delete;
    Forcer& operator=(const Forcer&) = delete;
    ~Forcer() { stop(); }

    // A round begins after this call. Errors: no_resource, no_memory.
    Result<void> wake();
    // Returns when the requested round has finished and the thread has ended.
    void stop();

  private:
    using Clock = std::chrono::steady_clock;

    void serve();

    const std::function<void(Due)> round_;
    const std::optional<std::chrono::nanoseconds> period_;
    std::mutex mutex_;
    std::condition_variable changed_;
    std::atomic<uint64_t> requests_{0};
    std::atomic<bool> is_awake_{false};  // The thread will look at requests_ before it sleeps.
    bool is_stopping_ = false;
    std::thread thread_;
};

}  // namespace cinnabar::log

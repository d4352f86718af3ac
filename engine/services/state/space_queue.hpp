// The writes without a thread that wait for log space. One task makes them in order, and waits for
// all of them. Any thread may call it.
#pragma once

#include <chrono>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <mutex>

#include "wait/waits.hpp"

namespace cinnabar::services {

class SpaceQueue {
  public:
    // It may block, and is told how long it has been in the queue.
    using Write = std::function<Result<void>(std::chrono::milliseconds waited)>;

    // This is the last step of the wait. A write that has begun cannot be withdrawn.
    detail::SteppedWait::Withdraw add(const detail::Waits& waits, Write write,
                                      std::shared_ptr<detail::SteppedWait> wait);

  private:
    struct Entry {
        Write write;
        std::shared_ptr<detail::SteppedWait> wait;
        detail::Waits::Time since;
    };

    void serve(const detail::Waits& waits);

    std::mutex mutex_;
    std::map<uint64_t, Entry> entries_;  // They are numbered in the order of their arrival.
    uint64_t last_ = 0;
    bool is_served_ = false;
};

}  // namespace cinnabar::services

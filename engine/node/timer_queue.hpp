// The deadlines and retry timers of all transactions, served by a single wake-up.
//
// Owns the time of the next wake-up, which is atomic, and the Timers in each branch. The caller of
// take_due() holds the whole mutex, and the caller of any other method that of the branch's shard.
#pragma once

#include <atomic>
#include <chrono>
#include <functional>
#include <utility>
#include <vector>

#include "commit/machine.hpp"
#include "node/branch.hpp"
#include "node/transaction_table.hpp"
#include "seam/executor.hpp"

namespace cinnabar::node {

class TimerQueue {
  public:
    // The executor calls `on_wakeup` without the mutex. The callback takes the mutex and passes its
    // argument to take_due().
    TimerQueue(Executor& executor, std::function<void(Time scheduled)> on_wakeup)
        : executor_(executor), on_wakeup_(std::move(on_wakeup)) {}

    void set_deadline(Timers& timers, Time deadline);
    std::chrono::milliseconds time_left(const Timers& timers) const;

    // What the protocol repeats when the retry timer expires.
    enum class Retry : uint8_t { request, outcome };
    // Arms the retry timer, with exponential backoff.
    void schedule_retry(Timers& timers, Retry what);

    // Disarms the expired timers, returns their events, and schedules the next wake-up. Returns
    // nothing for a wake-up that an earlier one has superseded.
    std::vector<commit::Event> take_due(Time scheduled, TransactionTable& table);

  private:
    void wake_at(Time when);

    Executor& executor_;
    const std::function<void(Time)> on_wakeup_;
    std::atomic<Time> next_wakeup_ = Time::max();
};

}  // namespace cinnabar::node

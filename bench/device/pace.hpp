// Forces at a fixed rate, whose times count from when they were due.
//
// A writer that only times its own calls sees a stall once. A program with a steady stream of
// requests sees it in every request that arrives meanwhile. Leaving those out is known as
// coordinated omission.
#pragma once

#include <cstdint>
#include <functional>
#include <mutex>
#include <optional>

namespace cinnabar::bench {

// When the forces of one turn are due. All writers share it, so the rate is that of all together.
//
// The turn begins with the first call of take(), and lasts a whole number of periods. If the
// writers are late at its end, it continues until they have caught up, but for half its length at
// most. Then it gives up on the forces that are due.
class Schedule {
  public:
    // It gets each force that is due and will never be made.
    using GiveUp = std::function<void(uint64_t due_ns, uint64_t now_ns)>;

    Schedule(uint64_t per_s, uint64_t length_ns, GiveUp give_up);

    // Returns when the caller's next force is due, or nothing if the turn is over.
    std::optional<uint64_t> take(uint64_t now_ns);

    // These are for the time after the turn, which may be over a period before its planned end.
    uint64_t start_ns() const { return start_ns_; }
    uint64_t end_ns() const { return due_ns(planned_); }
    uint64_t taken() const { return taken_; }

  private:
    uint64_t due_ns(uint64_t number) const;

    const uint64_t per_s_, planned_;
    const GiveUp give_up_;
    std::mutex mutex_;
    uint64_t start_ns_ = 0, taken_ = 0;
    bool is_over_ = false;
};

// Runs a turn with so many threads, and passes each force the time at which it was due. Returns the
// forces a second that were made. It throws what a force has thrown, and after a signal (stop.hpp).
double run_paced(unsigned writers, Schedule& schedule,
                 const std::function<void(uint64_t due_ns)>& force);

}  // namespace cinnabar::bench

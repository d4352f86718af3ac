// Ending a transaction calls its participants, which take their mutexes. Python may end one at a
// moment when this thread already holds such a mutex: a state's callback can drop the last
// reference to it, and the garbage collector runs finalizers at any allocation. That work is handed
// to a helper thread, which waits for the mutex like any other.
//
// The two functions for the helper need the GIL.
#pragma once

#include <cstdint>
#include <functional>

namespace cinnabar::python {

// A period in which a thread may hold a participant's mutex: one run of the collector, or one
// callback of a LoggedState. What was begun within a period cannot depend on that mutex.
struct LockedPeriod {
    uint64_t number = 0;  // It is 0 outside all periods.
    bool holds_state_mutex = false;
};
LockedPeriod current_period();

class InStateCallback {
  public:
    InStateCallback();
    InStateCallback(const InStateCallback&) = delete;
    ~InStateCallback();

  private:
    const LockedPeriod outer_;
};

// The helper runs the tasks in order, with the GIL. It starts on demand, and ends when it is idle.
void run_in_helper(std::function<void()> task);
// Waits for the tasks given so far, but only for a second: they may need a mutex of the caller.
void wait_for_helper();

}  // namespace cinnabar::python

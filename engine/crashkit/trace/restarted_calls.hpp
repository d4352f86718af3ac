// Starts a call again that has failed with EINTR only because its thread is traced.
//
// The start of a call of Verb::sleep is traced, so it continues with the time that is left. The
// start of any other call with a timeout is unknown, as of a receive with SO_RCVTIMEO. It starts
// again with its whole timeout, but only once, because it might otherwise never end.
//
// It works only on x86-64. The methods that change a thread need it stopped, and throw Error.
#pragma once

#include <sys/types.h>

#include <chrono>
#include <functional>
#include <map>
#include <span>

#include "crashkit/trace/injection.hpp"

namespace cinnabar::crash {

// The tracer may learn of two simultaneous stops so far apart.
inline constexpr std::chrono::milliseconds kReportDelayMax(200);

// Whether the system call with this number is one of Verb::sleep.
bool is_sleep(uint64_t number);

class RestartedCalls {
  public:
    // For any traced call. Unless the result is empty, it must be called when the call returns.
    std::function<void()> before_call(pid_t thread, uint64_t number,
                                      std::span<const uint64_t, 6> arguments);
    // It does nothing unless the thread's call has just failed with EINTR.
    void restart(pid_t thread);
    // If the thread has not yet begun its restarted call, that call fails with EINTR after all.
    void cancel(pid_t thread);
    // Whether the thread is still in a call that was restarted just now.
    bool has_just_restarted(pid_t thread) const;
    void thread_ended(pid_t thread);

  private:
    using Clock = std::chrono::steady_clock;

    struct Restart {
        InterruptedCall call;
        Clock::time_point time;
        bool needs_time_left = false;  // It is a sleep with a timeout, and has not begun again.
        int starts = 0;                // Of traced calls with its number. The second is a new call.
    };

    std::map<pid_t, Clock::time_point> deadlines_;  // Of each thread's last sleep.
    // Of each thread's last restart, until it runs a handler or makes another traced call.
    std::map<pid_t, Restart> restarts_;
};

}  // namespace cinnabar::crash

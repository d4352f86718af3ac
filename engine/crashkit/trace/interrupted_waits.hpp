// Hides from a program that ignored signals interrupt its waits.
//
// The kernel sends a traced thread even the signals that it ignores, and calls such as epoll_wait
// then fail with EINTR. Such a call starts again, unless a handler runs. The start of a call of
// Verb::sleep is traced, so it continues with the time that is left. The start of any other call
// with a timeout is unknown, as of a receive with SO_RCVTIMEO. It starts again with its whole
// timeout, but only once, because it might otherwise never end.
//
// A wait without a timeout is never stopped. While a thread is stopped, another one takes the
// signals of its process, so a handled signal would no longer end that wait.
//
// It works only on x86-64. Each method is for a thread that has stopped, and throws Error.
#pragma once

#include <chrono>
#include <functional>
#include <map>
#include <set>
#include <span>

#include <sys/types.h>

namespace cinnabar::crash {

class InterruptedWaits {
  public:
    // For any traced call. Unless the result is empty, it must be called when the call returns.
    std::function<void()> before_call(pid_t thread, uint64_t number,
                                      std::span<const uint64_t, 6> arguments);
    void before_signal(pid_t thread, int signal);
    void thread_ended(pid_t thread);

  private:
    using Clock = std::chrono::steady_clock;

    std::map<pid_t, Clock::time_point> deadlines_;  // Of each thread's last sleep.
    std::set<pid_t> continuing_;                    // Their sleep is about to start again.
    std::map<pid_t, uint64_t> restarted_;           // The number of each thread's other call.
};

}  // namespace cinnabar::crash

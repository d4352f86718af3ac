// Ends a wait of a program's main thread that a signal would have ended without a tracer.
//
// The kernel gives a signal of the process to the main thread, unless that thread blocks it. A
// server relies on this if its handler sets a flag, and its loop looks at the flag after EINTR. But
// another thread takes the signal if the tracer has stopped the main thread, or has just resumed
// the other one. The main thread's wait then gets its EINTR a little later, when the handler has
// probably set the flag. That works for the calls which any stop interrupts, such as epoll_wait.
//
// The signal itself is not passed on, because that would change its sender, and the main thread may
// block it meanwhile.
#pragma once

#include <sys/types.h>

#include <chrono>
#include <map>
#include <set>

namespace cinnabar::crash {

class MissedWakeups {
  public:
    // For a thread that has stopped before a handled signal. It returns whether that thread has
    // taken it in place of the main thread.
    bool before_handler(pid_t thread, int signal);
    // For a thread that has ended, or has gone on to a call that is no wait.
    void forget(pid_t thread);

    // It should be called several times a second. Each thread then reports PTRACE_EVENT_STOP.
    void interrupt_overdue();
    // For that stop. It returns whether the thread's call must keep its EINTR.
    bool take_interruption(pid_t thread) { return interrupted_.erase(thread) != 0; }

  private:
    using Clock = std::chrono::steady_clock;

    std::map<pid_t, Clock::time_point> due_;
    std::set<pid_t> interrupted_;
};

}  // namespace cinnabar::crash

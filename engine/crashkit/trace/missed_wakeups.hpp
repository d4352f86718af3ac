// Ends a wait of a program's main thread that a signal would have ended without a tracer.
//
// The kernel gives a signal of the process to the main thread, unless that thread blocks it. A
// server relies on this if its handler sets a flag, and its loop looks at the flag after EINTR. But
// another thread takes the signal if the tracer has stopped the main thread, or has just resumed
// the other one. The main thread is then interrupted, before the handler runs. If it is in a call
// that any stop ends, such as epoll_wait, it keeps that EINTR, and waits for the handler to return.
//
// The signal itself is not passed on, because that would change its sender, and the main thread may
// block it meanwhile.
#pragma once

#include <sys/types.h>

#include <chrono>
#include <map>

#include "crashkit/trace/restarted_calls.hpp"

namespace cinnabar::crash {

class MissedWakeups {
  public:
    // For a thread that has stopped before a handled signal. It returns whether the signal was
    // surely meant for the main thread, and this is another one.
    bool before_handler(pid_t thread, pid_t main, int signal, const RestartedCalls& restarts);
    void note_missed_signal(pid_t thread) { missed_signals_[thread] = Clock::now(); }
    void thread_ended(pid_t thread);

    // While this is true, no EINTR may be hidden from the thread.
    bool has_missed_signal(pid_t thread) const;
    // While this is true, the thread should not see its EINTR yet.
    bool waits_for_handler(pid_t thread) const;
    // While this is true, after_handler() must be called when the thread's handler returns.
    bool runs_awaited_handler(pid_t thread) const;
    void after_handler(pid_t thread);

  private:
    using Clock = std::chrono::steady_clock;

    struct Handler {
        pid_t thread = 0;
        Clock::time_point patience_end;
    };

    std::map<pid_t, Clock::time_point> missed_signals_;
    std::map<pid_t, Handler> handlers_;  // By the main thread that waits for it.
};

}  // namespace cinnabar::crash

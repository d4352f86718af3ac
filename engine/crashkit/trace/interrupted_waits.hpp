// Hides from a program that ignored signals interrupt its waits.
//
// The kernel sends a traced thread even the signals that it ignores, and calls such as epoll_wait
// then fail with EINTR. Such a call starts again, unless a handler runs.
//
// A wait without a timeout is not stopped at its start or end. While a thread is stopped, another
// one takes the signals of its process, and MissedWakeups makes up for that only in part.
//
// The kernel wakes one thread for a signal of the process, but any thread may take it. One that
// continues from a stop would do so, and the woken thread would get EINTR unseen. So a stopped
// thread waits until the woken one has taken an ignored signal. It can still be taken by a thread
// that has only just been resumed, or that unblocks it at that moment.
//
// It works only on x86-64. Each method is for a thread that has stopped, and throws Error.
#pragma once

#include <chrono>
#include <functional>
#include <map>
#include <set>
#include <span>

#include <sys/types.h>

#include "crashkit/trace/missed_wakeups.hpp"
#include "crashkit/trace/restarted_calls.hpp"

namespace cinnabar::crash {

class InterruptedWaits {
  public:
    // For any traced call. Unless the result is empty, it must be called when the call returns.
    std::function<void()> before_call(pid_t thread, uint64_t number,
                                      std::span<const uint64_t, 6> arguments) {
        return restarts_.before_call(thread, number, arguments);
    }
    // It returns whether a signal like this one may take another course than without a tracer.
    bool before_signal(pid_t thread, int signal);
    void note_pause(pid_t thread) { paused_.insert(thread); }
    // For any other PTRACE_EVENT_STOP. SIGCONT causes one in every traced thread, but without a
    // tracer it ends a wait only after a pause.
    void after_trap(pid_t thread);
    bool should_stay_stopped(pid_t thread, std::chrono::steady_clock::duration so_far);
    // While it returns true, before_any_call() must precede each system call of the thread.
    bool watches(pid_t thread) const { return wakeups_.runs_awaited_handler(thread); }
    void before_any_call(pid_t thread, uint64_t number);
    void thread_ended(pid_t thread);

  private:
    using Clock = std::chrono::steady_clock;

    bool is_computing(pid_t thread, Clock::duration time_with_signal);

    RestartedCalls restarts_;
    MissedWakeups wakeups_;
    std::set<pid_t> paused_;
    std::map<pid_t, Clock::time_point> computing_until_;
};

}  // namespace cinnabar::crash

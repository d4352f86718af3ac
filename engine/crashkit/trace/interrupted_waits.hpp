// Hides from a program that ignored signals interrupt its waits.
//
// The kernel sends a traced thread even the signals that it ignores, and calls such as epoll_wait
// then fail with EINTR. Such a call starts again, unless a handler runs. The calls of Verb::sleep
// are followed from their start, so they continue with the time that is left. The start of any
// other call is unknown, as of a receive with SO_RCVTIMEO. It starts again with its whole timeout,
// but only once, because it might otherwise never end.
//
// It works only on x86-64. Each method is for a thread that has stopped, and throws Error.
#pragma once

#include <chrono>
#include <functional>
#include <map>
#include <span>

#include "crashkit/trace/file_call.hpp"

namespace cinnabar::crash {

class InterruptedWaits {
  public:
    void before_call(pid_t thread, uint64_t system_call);
    // For a call of Verb::sleep. The result must be called when the call returns.
    std::function<void()> before_sleep(const FileCall& call,
                                       std::span<const uint64_t, 6> arguments);
    void before_signal(pid_t thread, int signal);
    void thread_ended(pid_t thread);

  private:
    using Clock = std::chrono::steady_clock;

    std::map<pid_t, Clock::time_point> deadlines_;  // Of the sleeps that are about to continue.
    std::map<pid_t, uint64_t> restarted_;           // The number of each thread's other call.
};

}  // namespace cinnabar::crash

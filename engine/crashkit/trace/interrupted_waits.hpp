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

namespace cinnabar::crash {

inline constexpr const char* kInterruptedWaitRemark =
    "limit: a process with several threads got a signal that it ignores, such as SIGCHLD, which "
    "can make a wait such as epoll_wait fail with EINTR while the process is traced; if the "
    "workload fails only under this command, repeat that call, or block the signal in all threads";

class InterruptedWaits {
  public:
    // For any traced call. Unless the result is empty, it must be called when the call returns.
    std::function<void()> before_call(pid_t thread, uint64_t number,
                                      std::span<const uint64_t, 6> arguments);
    void before_signal(pid_t thread, int signal);
    // While it returns true, the thread should stay stopped.
    static bool would_take_signal_of_other(pid_t thread);
    void thread_ended(pid_t thread);

    // Whether a process with several threads has had an ignored signal.
    bool may_have_missed_one() const { return may_have_missed_one_; }

  private:
    using Clock = std::chrono::steady_clock;

    std::map<pid_t, Clock::time_point> deadlines_;  // Of each thread's last sleep.
    std::set<pid_t> continuing_;                    // Their sleep is about to start again.
    std::map<pid_t, uint64_t> restarted_;           // The number of each thread's other call.
    bool may_have_missed_one_ = false;
};

}  // namespace cinnabar::crash

// Gives a program's main thread the signals that it would get without a tracer.
//
// The kernel sends a signal of the process to the main thread, unless that thread blocks it or is
// stopped. A server relies on this if its handler sets a flag, and its main loop looks at the flag
// after EINTR. But a tracer stops the main thread for each ignored signal and each traced call. So
// a signal that another thread takes in its place is passed on.
#pragma once

#include <sys/types.h>

#include <csignal>
#include <map>
#include <utility>

namespace cinnabar::crash {

class SignalRoutes {
  public:
    // For a thread that has stopped before a signal. If it returns true, the main thread gets the
    // signal, and this thread must not.
    bool pass_to_main_thread(pid_t thread, int signal);
    void thread_ended(pid_t thread);

  private:
    std::map<std::pair<pid_t, int>, siginfo_t> passed_;  // What the real sender has sent.
};

}  // namespace cinnabar::crash

// What ends this program by a signal, while something is begun that must not stay: first all that
// was started is to be gone, and what lies about of it.
#pragma once

#include <sys/types.h>

#include <array>
#include <csignal>
#include <string>

namespace cinnabar::os {

// While it lives SIGINT, SIGQUIT, SIGTERM and SIGHUP are only noted, as often as they come; where
// it ends, the last one that came ends the program as it would have. What is ignored stays so.
class Interruption {
  public:
    Interruption();
    ~Interruption();
    Interruption(const Interruption&) = delete;
    Interruption& operator=(const Interruption&) = delete;

    static bool has_come();
    static int signals_so_far();
    // Sends SIGTERM to the child if a signal has come, and at each later one. The handler does it,
    // because a signal may not interrupt the caller's wait. Pass 0 before the child is reaped.
    static void forward_to(pid_t child);
    // "this command was told to end (Terminated)"
    static std::string text();

  private:
    static constexpr std::array kSignals{SIGINT, SIGQUIT, SIGTERM, SIGHUP};
    std::array<struct sigaction, kSignals.size()> before_ = {};
};

}  // namespace cinnabar::os

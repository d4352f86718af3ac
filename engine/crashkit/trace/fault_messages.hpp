// Recognises the messages with which a runtime ends a process after a memory fault.
//
// The exit status does not show such a fault. glibc aborts, as a program may do on purpose. Go
// returns from its signal handler, panics, and exits with 2. A message is read from the system call
// that writes it, so it does not matter where the standard error leads.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <optional>
#include <set>
#include <span>

#include "crashkit/trace/file_call.hpp"

namespace cinnabar::crash {

class FaultMessages {
  public:
    // The thread is stopped before the call. The result is SIGABRT for a corrupt heap or stack.
    std::optional<int> signal_announced_by(const FileCall& call,
                                           std::span<const uint64_t, 6> arguments);

  private:
    std::set<pid_t> before_signal_name_;  // These threads have begun Go's message.
};

}  // namespace cinnabar::crash

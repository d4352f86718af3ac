// Says why the process ends when another library calls abort() without a word.
#pragma once

#include <string>

#include "os/fork_cleanup.hpp"

namespace cinnabar::os {

// While it exists, a SIGABRT in the thread that made it first prints `line` on the standard error.
// The signal then does what it did before. Objects in other threads wait for this one.
class AbortNotice {
  public:
    explicit AbortNotice(std::string line);
    AbortNotice(const AbortNotice&) = delete;
    AbortNotice& operator=(const AbortNotice&) = delete;
    ~AbortNotice();

  private:
    const std::string line_;
    const ForkBarrier one_thread_at_a_time_;
};

}  // namespace cinnabar::os

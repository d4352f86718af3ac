// The one lock of a process under which its threads record, so that their events have one order.
// It is recursive. Its holder takes no signal and is not cancelled, because a handler may store to
// the file or flush it. A fork waits for it.
#pragma once

#include <csignal>
#include <mutex>

namespace cinnabar::crash {

class RecordingLock {
  public:
    RecordingLock();
    explicit RecordingLock(std::try_to_lock_t /*tag*/);
    ~RecordingLock();
    RecordingLock(const RecordingLock&) = delete;
    RecordingLock& operator=(const RecordingLock&) = delete;

    bool is_acquired() const { return is_acquired_; }
    // If so, whatever the calling thread does is the tester's work, and not the workload's.
    static bool is_held();

  private:
    bool enter();  // Returns whether it is the thread's outermost one.

    sigset_t signals_before_ = {};
    int cancel_state_ = 0;
    bool is_acquired_ = true;
};

}  // namespace cinnabar::crash

// Linux AIO. The tracer waits for the writes and syncs of each io_submit before any other traced
// call begins, so they can be recorded like synchronous calls. But a direct write or a sync could
// have taken longer, so it counts as in progress until the program has collected its completion.
#pragma once

#include <cstdint>

#include "crashkit/trace/file_call.hpp"

namespace cinnabar::crash {

// Where the next completion of the call's context will be stored. Ask before the call runs.
uint32_t next_completion(const FileCall& submission);

// The kernel has accepted so many parts. Waits for the writes and syncs among them, and keeps only
// those that have succeeded, each write with its length. Throws NotModelled if one does not end.
void await_parts(FileCall& submission, uint64_t accepted, uint32_t first_completion);

// Linux completes a buffered write within io_submit. An eventfd can tell of a completion that has
// not been collected, and another thread of the process may be waiting for it already.
bool may_outlast_submission(const FileCall& part);

// Whether a thread can learn of an eventfd's state by this system call, or from another process.
bool may_show_events(uint64_t system_call);

// The events of a context that its program has not collected, at one moment. By default there are
// none.
class UncollectedEvents {
  public:
    UncollectedEvents() = default;
    UncollectedEvents(pid_t thread, uint64_t context);

    bool includes(uint32_t place) const {
        return head_ <= tail_ ? head_ <= place && place < tail_ : head_ <= place || place < tail_;
    }

  private:
    uint32_t head_ = 0;
    uint32_t tail_ = 0;
};

}  // namespace cinnabar::crash

// Linux AIO. The tracer waits for the writes and syncs of each io_submit before any other traced
// call begins, so they can be recorded like synchronous calls. But a direct write or a sync could
// have taken longer, so it counts as in progress until the program has collected its completion.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "crashkit/directory/model/recording.hpp"
#include "crashkit/directory/record/file_call.hpp"

namespace cinnabar::crash::directory {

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

class PartsInProgress {
  public:
    struct Part {
        pid_t thread = 0;
        uint64_t context = 0;
        uint32_t completion = 0;
        NodeId node = 0;
        std::string path;
        std::vector<uint32_t> sectors;  // indices into Recording::changes
        std::optional<Sync> sync;       // It takes effect at the completion.
        bool has_eventfd = false;
        bool may_be_known = false;  // The eventfd may have told of its completion.
    };

    void add(Part part) { parts_.push_back(std::move(part)); }
    // Whether the thread has a part of whose completion an eventfd may still tell.
    bool awaits_event(pid_t thread) const;
    void note_events_shown(pid_t thread);
    // Removes those that have completed by the time of this call.
    std::vector<Part> take_completed(const FileCall& call);
    // The changes that a sync of this node does not cover. Zero stands for all nodes.
    std::vector<uint32_t> sectors_of(NodeId node) const;

  private:
    std::vector<Part> parts_;
};

}  // namespace cinnabar::crash::directory

// Notices which limits of the test (model/limits.hpp) a workload meets, and notes them in its
// recording.
#pragma once

#include <optional>
#include <set>

#include "crashkit/directory/model/recording.hpp"
#include "crashkit/trace/file_call.hpp"
#include "os/file.hpp"

namespace cinnabar::crash::directory {

class LimitWatch {
  public:
    // Both outlive it.
    LimitWatch(Recording& recording, const FailingCalls& failing)
        : recording_(recording), failing_(failing) {}

    // The thread's process is about to end, or to run another program.
    void observe_process(pid_t thread);
    // The call is about to begin. `node` is its file, or 0 if that is not in the directory.
    void observe(const FileCall& call, NodeId node);
    // A call of this thread has just been added to the recording.
    void note_recorded(pid_t thread);
    void thread_ended(pid_t thread) { writers_.erase(thread); }
    void note_restart() { writers_.clear(); }
    // Adds the limits that show in the recorded calls.
    void finish();

  private:
    void observe_inside(const FileCall& call, NodeId node);

    Recording& recording_;
    const FailingCalls& failing_;
    const std::optional<struct stat> own_root_ = os::status_of("/proc/self/root");
    const std::optional<struct stat> own_mounts_ = os::status_of("/proc/self/ns/mnt");
    std::set<pid_t> writers_;  // These living threads have changed the directory.
    pid_t last_writer_ = 0;
    std::set<NodeId> changed_;
};

}  // namespace cinnabar::crash::directory

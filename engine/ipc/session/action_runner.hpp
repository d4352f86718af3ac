// Runs the manager's deferred actions in the threads of the Dispatcher. Actions that would wait for
// a disk are put aside, and one task forces the log for all of them. So the requests of one read
// share a force, and no thread waits for each. Any thread may call any method.
#pragma once

#include <memory>
#include <mutex>
#include <vector>

#include "ipc/session/tasks.hpp"
#include "node/manager.hpp"

namespace cinnabar::ipc {

class ActionRunner {
  public:
    ActionRunner(node::Manager& manager, Tasks& tasks) : manager_(manager), tasks_(tasks) {}

    // For a session's reader, which must not block.
    void post(node::Actions&& actions);
    // For any other thread. It calls participants, but does not wait for a disk.
    void run(node::Actions&& actions);

  private:
    using Held = std::unique_ptr<node::Actions>;

    std::function<void()> task_for(Held actions);
    void put_aside(Held actions);
    void force_for_all();

    node::Manager& manager_;
    Tasks& tasks_;
    std::mutex mutex_;
    std::vector<Held> aside_;
    bool is_forcing_ = false;  // The task is posted or runs.
};

}  // namespace cinnabar::ipc

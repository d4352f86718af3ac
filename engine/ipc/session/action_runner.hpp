// Runs the manager's deferred actions in the threads of the Dispatcher. Actions that would wait for
// a disk are put aside, and one task forces the log for all of them. So the requests of one read
// share a force, and no thread waits for each. Any thread may call any method.
#pragma once

#include <memory>
#include <mutex>
#include <vector>

#include "ipc/link/dispatcher.hpp"
#include "node/manager.hpp"

namespace cinnabar::ipc {

class ActionRunner {
  public:
    ActionRunner(node::Manager& manager, Dispatcher& dispatcher)
        : manager_(manager), dispatcher_(dispatcher) {}

    // For a session's reader, which must not block.
    void post(node::Actions&& actions);
    // For a task of the Dispatcher that ends after this call.
    void run(node::Actions&& actions);

  private:
    using Held = std::unique_ptr<node::Actions>;

    std::function<void()> task_for(Held actions);
    void put_aside(Held actions);
    void force_for_all();

    node::Manager& manager_;
    Dispatcher& dispatcher_;
    std::mutex mutex_;
    std::vector<Held> aside_;
    bool is_forcing_ = false;  // The task is posted or runs.
};

}  // namespace cinnabar::ipc

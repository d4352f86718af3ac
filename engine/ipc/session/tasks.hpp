// The threads that run what packets cause: the Dispatcher's, or a queue in the simulation.
#pragma once

#include <functional>

#include "wait/completion.hpp"

namespace cinnabar::ipc {

// Each task runs once.
class Tasks {
  public:
    virtual void post(std::function<void()> task) = 0;
    // The same, from a task that is about to end. Its thread will run this one.
    virtual void post_next(std::function<void()> task) = 0;
    // The program's code may wait for one of those tasks, so it must leave a second thread spare.
    // If there is none to be had, the handler is called with false, and must not block.
    virtual void post_handler(std::function<void(bool has_thread)> handler) = 0;
    // A task calls this to have the threads woken after the last task.
    virtual void wake_later(const Wakeups& sleepers) = 0;

  protected:
    ~Tasks() = default;
};

}  // namespace cinnabar::ipc

#include "ipc/session/action_runner.hpp"

#include <algorithm>
#include <utility>

#include "base/crash_place.hpp"

namespace cinnabar::ipc {

void ActionRunner::post(node::Actions&& actions) {
    if (actions.empty()) return;
    if (actions.has_only_messages() && actions.alarms.empty() &&
        !manager_.node_log().would_wait_for(actions.after))
        return manager_.driver().run(std::move(actions));
    tasks_.post(task_for(std::make_unique<node::Actions>(std::move(actions))));
}

void ActionRunner::run(node::Actions&& actions) {
    if (!manager_.driver().run_rounds(actions, true))
        put_aside(std::make_unique<node::Actions>(std::move(actions)));
}

// With a plain pointer, the function needs no memory.
std::function<void()> ActionRunner::task_for(Held actions) {
    return [this, released = actions.release()] {
        Held own(released);
        Wakeups owners;
        Wakeups::of_this_thread = &owners;
        if (!manager_.driver().run_rounds(*own, true)) put_aside(std::move(own));
        Wakeups::of_this_thread = nullptr;
        if (owners.count() != 0) tasks_.wake_later(owners);
    };
}

void ActionRunner::put_aside(Held actions) {
    const std::lock_guard lock(mutex_);
    aside_.push_back(std::move(actions));
    if (!std::exchange(is_forcing_, true)) tasks_.post_next([this] { force_for_all(); });
}

// Each gets a task of its own again, because a participant may block. After a failed force, the
// manager forces once more and so learns of the failure.
void ActionRunner::force_for_all() {
    std::unique_lock lock(mutex_);
    std::vector<Held> batch = std::exchange(aside_, {});
    lock.unlock();
    Lsn last;
    for (const Held& actions : batch) last = std::max(last, actions->after);
    crash_place("force");
    const bool is_durable = manager_.node_log().force(last).has_value();
    for (Held& actions : batch)
        is_durable ? tasks_.post_next(task_for(std::move(actions)))
                   : manager_.driver().run(std::move(*actions));
    lock.lock();
    is_forcing_ = !aside_.empty();
    if (is_forcing_) tasks_.post_next([this] { force_for_all(); });
}

}  // namespace cinnabar::ipc

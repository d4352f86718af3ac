#include "services/state/space_queue.hpp"

#include <utility>

namespace cinnabar::services {

detail::SteppedWait::Withdraw SpaceQueue::add(const detail::Waits& waits, Write write,
                                              std::shared_ptr<detail::SteppedWait> wait) {
    const std::lock_guard lock(mutex_);
    entries_.emplace(++last_, Entry{std::move(write), std::move(wait), waits.now()});
    if (!std::exchange(is_served_, true)) waits.run_in_thread([this, &waits] { serve(waits); });
    return [this, &waits, number = last_](const Error& error) {
        const std::lock_guard again(mutex_);
        if (const auto entry = entries_.extract(number))
            waits.run_soon([wait = entry.mapped().wait, error] { wait->end(fail(error)); });
    };
}

void SpaceQueue::serve(const detail::Waits& waits) {
    std::unique_lock lock(mutex_);
    while (!entries_.empty()) {
        const Entry entry = std::move(entries_.extract(entries_.begin()).mapped());
        lock.unlock();
        entry.wait->end(
            entry.write(std::chrono::floor<std::chrono::milliseconds>(waits.now() - entry.since)));
        lock.lock();
    }
    is_served_ = false;
}

}  // namespace cinnabar::services

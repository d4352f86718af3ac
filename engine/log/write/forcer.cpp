#include "log/write/forcer.hpp"

#include <algorithm>
#include <utility>

#include "base/memory_shortage.hpp"
#include "log/write/commit_delay.hpp"
#include "os/thread.hpp"

namespace cinnabar::log {

// Both sides use sequential consistency: either this call finds the thread asleep, or the thread
// finds the request.
Result<void> Forcer::wake() {
    ++requests_;
    if (is_awake_) return {};
    {
        const std::lock_guard lock(mutex_);
        if (!thread_.joinable() && !is_stopping_) {
            auto started = os::start_thread([this] { serve(); });
            if (!started) return fail(std::move(started.error()));
            thread_ = std::move(*started);
        }
    }
    changed_.notify_one();
    return {};
}

void Forcer::stop() {
    std::unique_lock lock(mutex_);
    is_stopping_ = true;
    std::thread last = std::move(thread_);
    lock.unlock();
    changed_.notify_one();
    if (last.joinable()) last.join();
}

void Forcer::serve() {
    const OnMemoryShortage waits(OnMemoryShortage::wait);
    CommitDelay delay;
    Clock::time_point tick = period_ ? Clock::now() + *period_ : Clock::time_point::max();
    for (uint64_t served = 0;;) {
        std::unique_lock lock(mutex_);
        is_awake_ = false;
        changed_.wait_until(lock, tick, [&] { return requests_ != served || is_stopping_; });
        if (requests_ == served && is_stopping_) return;
        is_awake_ = true;
        lock.unlock();

        const Clock::time_point begin = Clock::now();
        const bool is_tick = period_ && begin >= tick;
        if (is_tick) tick = begin + *period_;
        const uint64_t served_before = std::exchange(served, requests_.load());
        round_(is_tick ? Due::published : Due::requested);

        if (served == served_before) continue;
        const Clock::time_point end = Clock::now();
        const uint64_t expected = served + (requests_ - served_before);
        delay.note_sync(end - begin);
        delay.consider([&](std::chrono::nanoseconds limit) {
            const uint64_t before = requests_;
            while (requests_ < expected && Clock::now() < end + limit) std::this_thread::yield();
            return requests_ != before || before >= expected;
        });
    }
}

}  // namespace cinnabar::log

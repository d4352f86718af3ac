#include "log/threads.hpp"

#include <chrono>
#include <exception>
#include <utility>

#include "base/memory_shortage.hpp"
#include "base/program_signals.hpp"
#include "os/thread.hpp"

namespace cinnabar::log {

namespace {

// Tasks for which there is no thread wait so long for one that ends; then there are more threads.
constexpr std::chrono::milliseconds kPatience{10};
constexpr size_t kMore = 10;

}  // namespace

Threads::Threads() {
    OnMemoryShortage::prepare();
    ProgramSignals::note_first_mask();
    std::unique_lock lock(mutex_);
    threads_.start([this] { work(); });
    try {
        clock_ = os::new_thread([this] { watch_clock(); });
    } catch (...) {
        is_closing_ = true;
        lock.unlock();
        threads_.join();
        throw;
    }
}

Threads::~Threads() {
    {
        std::lock_guard lock(mutex_);
        add_due();
        is_closing_ = true;
        earlier_.notify_one();
        more_.notify_all();
    }
    clock_.join();
    threads_.join();
}

void Threads::run_at(Clock::time_point when, std::function<void()> task) {
    std::lock_guard lock(mutex_);
    if (when <= now()) return add(std::move(task));
    const auto at = later_.emplace(when, std::move(task));
    if (at == later_.begin()) earlier_.notify_one();
}

void Threads::add(std::function<void()> task) {
    ready_.push_back(std::move(task));
    if (ready_.size() > threads_.size() - busy_) add_thread();
    more_.notify_one();
}

void Threads::add_due() {
    while (!later_.empty() && later_.begin()->first <= now())
        add(later_.extract(later_.begin()).mapped());
}

// What finds no thread waits: for one that ends its task, or for the clock's watcher.
void Threads::add_thread() {
    if (threads_.size() >= threads_max_) return earlier_.notify_one();
    try {
        threads_.start([this] { work(); });
    } catch (const std::exception&) {  // the system has none
        earlier_.notify_one();
    }
}

void Threads::work() {
    const OnMemoryShortage waits(OnMemoryShortage::wait);
    std::unique_lock lock(mutex_);
    for (;;) {
        const auto is_needed = [&] { return !ready_.empty() || is_over(); };
        if (threads_.size() > 1 && !more_.wait_for(lock, os::kSpareThreadTime, is_needed)) {
            if (threads_.size() > 1 && !is_closing_) return threads_.leave(lock);
            continue;
        }
        more_.wait(lock, is_needed);
        if (ready_.empty()) return;
        {
            const std::function<void()> task = std::move(ready_.front());
            ready_.pop_front();
            ++busy_;
            lock.unlock();
            task();
        }
        lock.lock();
        --busy_;
        ++ended_;
        if (!is_over()) continue;
        earlier_.notify_one();
        more_.notify_all();
    }
}

void Threads::watch_clock() {
    const OnMemoryShortage waits(OnMemoryShortage::wait);
    std::unique_lock lock(mutex_);
    for (;;) {
        if (is_over()) return;
        if (!is_closing_) add_due();
        if (ready_.size() > threads_.size() - busy_) {
            const uint64_t ended = ended_;
            earlier_.wait_for(lock, kPatience);
            if (ended != ended_ || ready_.empty()) continue;
            if (threads_.size() >= threads_max_) threads_max_ += kMore;
            for (size_t i = 0; i < kMore; ++i) add_thread();
        } else if (later_.empty() || is_closing_) {
            earlier_.wait(lock);
        } else {
            const Clock::time_point next = later_.begin()->first;  // the entry may go meanwhile
            earlier_.wait_until(lock, next);
        }
    }
}

}  // namespace cinnabar::log

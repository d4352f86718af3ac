#include "os/thread.hpp"

#include <algorithm>
#include <atomic>
#include <exception>
#include <utility>

#include "base/program_signals.hpp"
#include "base/refused_resource.hpp"

namespace cinnabar::os {

NoSignals::NoSignals() {
    const sigset_t all = mask_of_library();
    ::pthread_sigmask(SIG_BLOCK, &all, &before_);
}

Result<std::thread> start_thread(std::function<void()> body) {
    return catch_refusal("start a thread",
                         [&]() -> Result<std::thread> { return new_thread(std::move(body)); });
}

void run_on_threads(size_t threads, size_t count, const std::function<void(size_t)>& piece) {
    std::atomic<size_t> next = 0;
    std::atomic_flag has_failed;
    std::exception_ptr failure;
    const auto work = [&] {
        try {
            for (size_t i = next++; i < count; i = next++) piece(i);
        } catch (...) {
            if (!has_failed.test_and_set()) failure = std::current_exception();
        }
    };
    std::vector<std::thread> helpers;
    try {
        while (helpers.size() + 1 < std::min(threads, count)) {
            const NoSignals inherited;
            helpers.emplace_back(work);
        }
    } catch (const std::exception&) {
        // The system has no further thread, so the others do its share.
    }
    work();
    for (std::thread& helper : helpers) helper.join();
    if (failure) std::rethrow_exception(failure);
}

void ThreadSet::start(std::function<void()> body) {
    const NoSignals inherited;
    threads_.emplace_back(std::move(body));
}

std::thread ThreadSet::leave() {
    const auto own = std::ranges::find(threads_, std::this_thread::get_id(), &std::thread::get_id);
    std::thread previous = std::exchange(last_to_leave_, std::move(*own));
    threads_.erase(own);
    return previous;
}

void ThreadSet::join() {
    for (std::thread& thread : threads_) thread.join();
    if (last_to_leave_.joinable()) last_to_leave_.join();
}

void SideThread::run_both(const std::function<void()>& here, const std::function<void()>& beside) {
    if (!thread_.joinable()) thread_ = start_thread([this] { serve(); }).value_or(std::thread());
    if (!thread_.joinable()) {
        here();
        beside();
        return;
    }
    const NoCancellation while_the_other_thread_uses_this_stack;
    std::unique_lock lock(mutex_);
    task_ = &beside;
    lock.unlock();
    changed_.notify_one();
    here();
    lock.lock();
    changed_.wait(lock, [this] { return task_ == nullptr; });
}

void SideThread::stop() {
    if (!thread_.joinable()) return;
    {
        const std::lock_guard lock(mutex_);
        is_stopping_ = true;
    }
    changed_.notify_one();
    thread_.join();
    is_stopping_ = false;
}

void SideThread::serve() {
    for (;;) {
        std::unique_lock lock(mutex_);
        changed_.wait(lock, [this] { return task_ != nullptr || is_stopping_; });
        if (task_ == nullptr) return;
        lock.unlock();
        (*task_)();
        lock.lock();
        task_ = nullptr;
        lock.unlock();
        changed_.notify_one();
    }
}

}  // namespace cinnabar::os

// Threads of the library, and the cancellation of the program's threads.
#pragma once

#include <pthread.h>

#include <chrono>
#include <condition_variable>
#include <csignal>
#include <functional>
#include <mutex>
#include <thread>
#include <vector>

#include "cinnabar/result.hpp"

namespace cinnabar::os {

// While it exists, the thread blocks the program's signals. Threads that it starts keep that mask.
class NoSignals {
  public:
    NoSignals();
    NoSignals(const NoSignals&) = delete;
    NoSignals& operator=(const NoSignals&) = delete;
    ~NoSignals() { ::pthread_sigmask(SIG_SETMASK, &before_, nullptr); }

  private:
    sigset_t before_ = {};
};

// The program's signals are not delivered to the new thread. It throws as std::thread does.
template <class Body>
std::thread new_thread(Body body) {
    const NoSignals inherited;
    return std::thread(std::move(body));
}
// The same without exceptions. Errors: no_resource, no_memory.
Result<std::thread> start_thread(std::function<void()> body);

// Calls `piece` with each number below `count`, in up to so many threads. The caller is one of
// them, and the others have ended at return. If a piece throws, later ones may be left out, and the
// caller gets the exception.
void run_on_threads(size_t threads, size_t count, const std::function<void(size_t)>& piece);

// A thread that a burst of work has started ends after it has been idle for so long.
inline constexpr std::chrono::milliseconds kSpareThreadTime{2000};

// The threads of a pool that grows and shrinks. The pool's mutex guards it.
class ThreadSet {
  public:
    size_t size() const { return threads_.size(); }
    // The thread blocks the program's signals. It throws as std::thread does.
    void start(std::function<void()> body);
    // Removes the calling thread. That must release the mutex, join the result if it is joinable,
    // and return.
    std::thread leave();
    // Call it without the mutex, when no thread starts or leaves any more.
    void join();

  private:
    std::vector<std::thread> threads_;
    std::thread last_to_leave_;  // It joins the one that left before it.
};

// While it exists, pthread_cancel does not interrupt the thread's system calls.
class NoCancellation {
  public:
    NoCancellation() { ::pthread_setcancelstate(PTHREAD_CANCEL_DISABLE, &before_); }
    NoCancellation(const NoCancellation&) = delete;
    NoCancellation& operator=(const NoCancellation&) = delete;
    ~NoCancellation() { ::pthread_setcancelstate(before_, nullptr); }

  private:
    int before_ = 0;
};

// Runs one of two tasks in a thread of its own, which starts at the first use. One caller at a
// time.
class SideThread {
  public:
    SideThread() = default;
    SideThread(const SideThread&) = delete;
    SideThread& operator=(const SideThread&) = delete;
    ~SideThread() { stop(); }

    // Returns when both have. If the system refuses the thread, the caller runs them in turn.
    void run_both(const std::function<void()>& here, const std::function<void()>& beside);
    void stop();

  private:
    void serve();

    std::mutex mutex_;
    std::condition_variable changed_;
    const std::function<void()>* task_ = nullptr;  // It is null again when the task has returned.
    bool is_stopping_ = false;
    std::thread thread_;
};

}  // namespace cinnabar::os

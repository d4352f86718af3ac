// What operator new does in this thread when the system has no memory.
//
// A step of a state machine cannot be undone, and the library's threads have no caller to which
// they could report an error. So their allocations must not fail, like those of a file system's
// journal: they take from a small reserve, and then wait. An allocation whose size comes from a
// peer or the program still throws std::bad_alloc, and only its own operation fails.
#pragma once

#include <atomic>
#include <chrono>
#include <utility>

namespace cinnabar {

// After this time, an allocation throws std::bad_alloc after all.
inline constexpr std::chrono::seconds kMemoryWaitMax{60};

class OnMemoryShortage {
  public:
    enum Choice : bool { fail, wait };

    // Until the first call in a process, every allocation throws. It installs a std::new_handler,
    // which leaves all other allocations to the handler that the program had installed before.
    static void prepare();

    // The choice holds in this thread until the object is destroyed.
    explicit OnMemoryShortage(Choice choice) : before_(std::exchange(of_this_thread, choice)) {
        if (is_reserve_short.load(std::memory_order_relaxed) && before_ == fail) refill();
    }
    OnMemoryShortage(const OnMemoryShortage&) = delete;
    ~OnMemoryShortage() { of_this_thread = before_; }

  private:
    static void handle();
    static void refill();

    static constinit thread_local Choice of_this_thread;
    static std::atomic<bool> is_reserve_short;

    const Choice before_;
};

}  // namespace cinnabar

// The descriptors of a node's connections, and the places where threads wait for them.
//
// One epoll set holds the connections, and at most one thread waits on it. Two further sets each
// contain that set and an eventfd. Idle threads sleep on the first, which reports input only on
// *standby*, that is, while no other thread reads. So a leader can step aside without waking a
// successor. The program's event loop waits for the second.
//
// Any thread may call any method. The mutex is the last in any order of locks.
#pragma once

#include <sys/epoll.h>

#include <array>
#include <chrono>
#include <cstdint>
#include <memory>
#include <mutex>
#include <optional>
#include <unordered_map>

#include "cinnabar/result.hpp"
#include "os/file.hpp"
#include "wait/leadership.hpp"

namespace cinnabar {

class Poller {
  public:
    // None of its methods may wait for a job.
    class Source {
      public:
        // Several threads may call it at once, also without cause. `events` are epoll's.
        virtual void on_ready(uint32_t events) = 0;
        // Waits briefly for input and reads it. After true, the source may be paused: it then
        // reports no event until end_pause(), check_pause() or the next poll().
        virtual bool poll() = 0;
        virtual void end_pause() = 0;
        virtual void check_pause() = 0;
        virtual void flush() = 0;

      protected:
        ~Source() = default;
    };

    // Errors: no_resource, no_memory, io.
    static Result<std::unique_ptr<Poller>> open();

    // Events are edge-triggered. A change of interest reports the present state again.
    // Errors: no_memory, io.
    Result<void> add(int descriptor, std::shared_ptr<Source> source);
    void set_interest(int descriptor, bool reads, bool writes) const;
    void remove(int descriptor);

    struct Events {
        std::array<epoll_event, 16> list = {};
        size_t count = 0;
    };
    struct Input {
        int sources = 0;
        std::shared_ptr<Source> last;
        bool has_interruption = false;
    };
    // No other thread gets these events, so the caller must pass them to read().
    Events wait(std::chrono::milliseconds time) const;
    // It is an event for one call of wait().
    void interrupt() const;
    // Calls the sources that are ready.
    Input read(const Events& events);
    bool has_input() const;

    // --- Idle threads ---

    using Woken = Leadership::Woken;
    // The kernel wakes the thread that has slept last, so the spare ones reach their timeout.
    Woken sleep(std::optional<std::chrono::milliseconds> time) const;
    void wake_thread() const;
    // Standby ends by itself when it has woken one thread.
    void set_standby(bool is_on) const;

    // --- The program's loop ---

    int loop_descriptor() const { return for_loop_.set.get(); }
    void wake_loop() const;
    // Undoes the calls of wake_loop(), and returns their number.
    uint64_t take_loop_wakeups() const;

  private:
    struct WaitingSet {
        os::Descriptor set{-1}, event{-1};
    };

    bool open_set(WaitingSet& waiting, uint32_t input_events, uint32_t event_flags) const;

    os::Descriptor inputs_{-1}, interruptions_{-1};
    WaitingSet for_threads_, for_loop_;
    std::mutex mutex_;
    std::unordered_map<int, std::shared_ptr<Source>> sources_;
};

}  // namespace cinnabar

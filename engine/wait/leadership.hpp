// Decides who leads a node's rounds, and which threads must be woken. rounds.hpp explains the
// roles. It has no thread and reads no clock. The mutex of Rounds guards it.
//
// Rounds calls decide() at each release of that mutex, and carries out the result. Afterwards these
// hold:
//   1. For each job that is ready, a thread that may run it leads, or has been woken.
//   2. For new input, a leader will read, or one thread waits, or the loop does.
//   3. The watchdog ticks while a leader could get stuck.
//
// The loop leads alone only while no other thread depends on the node. A *guest* is a thread that
// sleeps in a blocking call. While there is one, and for kSharingTime after a blocking handler, the
// lead is *shared*: the threads read too, and run everything but the loop's own callbacks.
//
// Before a sync of a quick disk, a leader *gathers*: it runs the other jobs, and reads again, so
// that the sync serves more commits. It also keeps the lead during that sync, which saves two
// wake-ups. Neither pays where threads sleep in calls or handlers, since those need the cores.
// Before each of these reads the leader yields, because the next client may be waiting for its
// core. Where other work takes the core for long, it yields ever more rarely.
#pragma once

#include <atomic>
#include <chrono>
#include <optional>
#include <vector>

#include "base/backoff.hpp"
#include "wait/job_queue.hpp"
#include "wait/loop_state.hpp"

namespace cinnabar {

class Leadership {
  public:
    using Time = JobQueue::Time;
    static constexpr std::chrono::milliseconds kTick{1};
    static constexpr std::chrono::seconds kSharingTime{2};
    // Leaders gather while the quick syncs outnumber the others by kQuickSyncsMin. A sync's time
    // includes its wait for a core, so on a busy machine even a quick disk has many late ones. The
    // count starts again after a slow sync, and after a handler has waited.
    static constexpr std::chrono::microseconds kQuickSync{500}, kSlowSync{2000};
    static constexpr int kQuickSyncsMin = 8;
    static constexpr std::chrono::milliseconds kGatheringMax{2};
    static constexpr int kReadsBeforeSyncMax = 4;

    // The place of one thread that is not idle.
    class Seat {
      public:
        // Its own thread may ask without the mutex.
        bool leads() const { return state_ == State::leading || state_ == State::polling; }
        std::optional<Lane> job;  // It is running a job of this lane.

      private:
        friend class Leadership;
        // A leader that polls reads only one connection, so it leaves the lead vacant.
        enum class State : uint8_t { aside, leading, polling, aside_from_polling };

        std::atomic<State> state_ = State::aside;
        bool has_advanced_ = false;  // Each tick clears it.
    };
    // What there is to do.
    struct Work {
        LaneSet ready = 0;
        bool has_output = false;
        bool has_guests = false;
        bool needs_ticks = false;
    };
    // What must be done about it. The first two are done under the mutex, and the others after it.
    struct Calls {
        bool changes_standby = false, new_thread = false;
        bool idle_thread = false, lingerer = false, loop = false, watchdog = false;
    };
    enum class Woken : uint8_t { by_timeout, by_call, by_input };

    Leadership(bool has_connections, size_t leaders_max)
        : has_connections_(has_connections), leaders_max_(leaders_max) {}

    // `caller` may be null.
    Calls decide(const Work& work, const Seat* caller);
    // Whether input wakes an idle thread.
    bool is_on_standby() const { return is_on_standby_; }
    // No thread takes the lead any more, and each idle one is woken.
    void close() { is_closed_ = true; }

    LoopState& loop() { return loop_; }
    const LoopState& loop() const { return loop_; }
    LaneSet lanes_of_loop(const Work& work) const;
    LaneSet lanes_of_threads(const Work& work) const;
    bool do_threads_read(const Work& work) const { return !loop_.leads() || is_shared(work); }
    bool has_work_for_threads(const Work& work) const;
    void on_blocking_handler(Time now) { shared_until_ = now + kSharingTime; }

    // --- The threads ---

    size_t idle_threads() const { return idle_; }
    void on_idle() { ++idle_; }
    void on_woken(Woken how);

    bool try_lead(Seat& seat);
    void resign(Seat& seat);
    void on_read(int sources, bool has_interruption);
    // These two are for a leader. After lingering it calls try_lead().
    bool try_linger(Seat& seat, const Work& work);
    void end_lingering();
    bool try_poll(Seat& seat, const Work& work);
    bool may_go_on_polling(const Work& work) const;
    // It resigns.
    void end_polling(Seat& seat);

    // --- Syncs of the log on a disk ---

    bool may_gather() const { return quick_syncs_ >= kQuickSyncsMin; }
    enum class Gathering : uint8_t { is_over, runs_other_jobs, reads, yields_and_reads };
    // A job of the lane `force` is ready. Returns what the leader does before it.
    Gathering gather(const Seat& seat, const Work& work, Time now);
    void on_yield(std::chrono::nanoseconds took) { yields_.record(took < kQuickSync); }
    bool keeps_lead_for_sync(const Seat& seat, const Work& work) const;
    void on_sync(std::chrono::nanoseconds took);
    void on_waiting_handler() { quick_syncs_ = 0; }

    // --- The watchdog ---

    bool is_ticking() const { return ticks_left_ > 0; }
    // The watchdog must look at its timers again.
    void on_earlier_timer() { has_earlier_timer_ |= ticks_left_ == 0; }
    Time next_tick_after(Time last) const;
    // Deposes the leaders that have not advanced, and returns the lanes of their jobs.
    std::vector<Lane> tick(Time now, bool has_input);

  private:
    using State = Seat::State;
    static constexpr int kTicksAfterWork = 3;

    bool is_shared(const Work& work) const { return work.has_guests || shared_until_.has_value(); }
    bool is_vacant() const { return leaders_.size() == polling_; }
    void call_thread(const Work& work, const Seat* caller, Calls& calls);

    const bool has_connections_;
    const size_t leaders_max_;
    bool is_closed_ = false;

    size_t idle_ = 0;                     // These threads sleep, or are about to.
    bool is_idle_thread_called_ = false;  // One has been woken, and has not run yet.
    bool is_on_standby_ = false;
    bool has_lingerer_ = false;
    bool is_lingerer_called_ = false;  // No thread has read that interruption yet.

    std::vector<Seat*> leaders_;  // The loop is not among them.
    size_t polling_ = 0;          // So many of them poll.
    bool has_kept_up_ = true;     // Since the last tick, a read has found at most one source.
    bool wants_helper_ = false;
    LoopState loop_;
    std::optional<Time> shared_until_;

    int quick_syncs_ = 0;
    std::optional<Time> gathers_until_;
    int reads_left_ = 0;  // These are of that gathering.
    Backoff yields_;

    int ticks_left_ = 0;  // So many follow even if nothing happens any more.
    bool has_earlier_timer_ = false;
};

}  // namespace cinnabar

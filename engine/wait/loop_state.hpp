// What the scheduler knows of the program's event loop. It has no thread and reads no clock. The
// mutex of Rounds guards it, but any thread may call leads().
//
// The loop takes the lead with each round, and keeps it between them. It loses the lead when it
// blocks, or leaves work waiting for kPatience. Whether it leads or not, it is in one of three
// phases:
//
//   due       It will run another round without being called.
//   in_round  It is within Rounds::run_in_loop.
//   asleep    It waits for its descriptor, as far as the scheduler knows. It may also be at other
//             work, or have ended.
#pragma once

#include <atomic>
#include <chrono>
#include <utility>

#include "base/check.hpp"
#include "wait/job_queue.hpp"

namespace cinnabar {

class LoopState {
  public:
    using Time = JobQueue::Time;
    enum class Phase : uint8_t { due, in_round, asleep };
    static constexpr std::chrono::milliseconds kPatience{10};

    bool leads() const { return leads_; }
    Phase phase() const { return phase_; }
    bool may_begin_round() const { return phase_ != Phase::in_round && !is_dismissed_; }
    // The lanes that it has offered to run, unless it has been relieved of commits.
    LaneSet lanes() const { return reliefs_ == 0 ? offered_ : offered_ & ~kCommitLanes; }

    void begin_round(LaneSet offered) {
        CNB_CHECK(may_begin_round() && (offered & lane_set(Lane::task, Lane::handler)) == 0);
        offered_ = offered;
        phase_ = Phase::in_round;
        has_advanced_ = true;
        if (!leads_) leads_ = true;
    }
    // Returns whether it still leads, and so may run another job.
    bool advance() {
        has_advanced_ = true;
        return leads_;
    }
    void end_round(bool is_busy) {
        CNB_CHECK(phase_ == Phase::in_round);
        phase_ = is_busy ? Phase::due : Phase::asleep;
    }
    void resign() { leads_ = false; }
    void dismiss() {
        is_dismissed_ = true;
        if (phase_ == Phase::asleep) phase_ = Phase::due;
        resign();
    }
    void relieve() { ++reliefs_; }
    void end_relief() {
        CNB_CHECK(reliefs_ > 0);
        --reliefs_;
    }

    // Returns true if its descriptor must be made readable. A loop that has lost the lead is called
    // too, so that it takes the lead again.
    bool wake_for(bool has_work) {
        if (phase_ != Phase::asleep) return false;
        if (leads_ && !std::exchange(is_input_unread_, false) && !has_work) return false;
        phase_ = Phase::due;
        has_advanced_ = true;  // Its time begins now.
        return true;
    }

    // --- The watchdog ---

    bool is_watched() const { return is_watched_; }
    // Returns true if the watchdog must learn that the loop is at work.
    bool begin_watch() {
        return leads_ && phase_ != Phase::asleep && !std::exchange(is_watched_, true);
    }
    // Whether the next tick needs to know of input.
    bool sleeps_as_leader() const { return leads_ && phase_ == Phase::asleep; }
    void tick(Time now, bool has_input) {
        if (std::exchange(has_advanced_, false)) last_seen_ = now;
        is_watched_ = leads_ && (phase_ != Phase::asleep || last_seen_ == now);
        if (sleeps_as_leader())
            is_input_unread_ = has_input;
        else if (now - last_seen_ >= kPatience)
            resign();
    }

  private:
    std::atomic<bool> leads_ = false;
    Phase phase_ = Phase::due;
    bool is_dismissed_ = false;
    LaneSet offered_ = 0;
    size_t reliefs_ = 0;

    bool has_advanced_ = false;     // Each tick clears it.
    bool is_input_unread_ = false;  // A tick has found some while it was asleep.
    bool is_watched_ = false;
    Time last_seen_;
};

}  // namespace cinnabar

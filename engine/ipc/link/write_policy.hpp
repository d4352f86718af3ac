// Decides when a connection writes. It has no thread and reads no clock. The connection guards it.
//
// The leader of a round writes at its end (wait/rounds.hpp), and any other sender at once. A lone
// reply does not wait for the end of its round. An event loop that does not lead sends its packets
// one by one. So while many calls are in progress, a few packets that are not urgent are *held* for
// the next ones, at most until the watchdog's tick.
#pragma once

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <cstdint>

#include "base/backoff.hpp"
#include "ipc/core/urgency.hpp"

namespace cinnabar::ipc {

class WritePolicy {
  public:
    using Time = std::chrono::steady_clock::time_point;

    // Each value names who writes the packet at the latest.
    enum class Writer : uint8_t { sender, end_of_pause, end_of_round, watchdog, woken_caller };
    struct Situation {
        bool is_paused = false, has_cheap_writes = false;
        bool is_in_round = false;  // The sender leads one.
        bool has_woken_callers = false;
        size_t backlog = 0;
    };

    void count_sent(Urgency urgency) {
        if (urgency == Urgency::request || urgency == Urgency::queued_request) ++awaited_replies_;
        if (urgency == Urgency::reply) --owed_replies_;
    }
    void count_heard(int64_t requests, int64_t replies) {
        owed_replies_ += requests;
        awaited_replies_ -= replies;
    }
    // These have not begun to arrive, or to leave.
    int64_t awaited_replies() const { return awaited_replies_; }
    int64_t owed_replies() const { return owed_replies_; }

    // After `watchdog`, the caller calls hold().
    Writer choose(Urgency urgency, const Situation& now) {
        // Where a write is cheap it leaves alone, and the caller takes it while it waits anyway.
        if (urgency == Urgency::acknowledgement && now.is_paused && !now.has_cheap_writes &&
            now.backlog < kBatchBytes)
            return Writer::end_of_pause;
        if (urgency >= Urgency::notice && now.is_in_round) {
            const bool is_lone = now.is_paused && urgency == Urgency::reply && owed_replies_ == 0;
            const bool is_call = urgency == Urgency::queued_request || urgency == Urgency::reply;
            if (is_lone || (is_call && ++calls_in_round_ >= kCallsOfWriteMax))
                return Writer::sender;
            return Writer::end_of_round;
        }
        if (urgency >= Urgency::notice && may_hold()) return Writer::watchdog;
        return now.has_woken_callers && now.backlog < kBatchBytes ? Writer::woken_caller
                                                                  : Writer::sender;
    }

    bool is_holding() const { return held_ > 0; }
    // `now` is a function, because few of these calls need the time.
    template <class Now>
    void hold(const Now& now) {
        if (held_++ == 0) held_since_ = now();
    }
    // Transactions that are committing have no call in progress, but they will send more packets.
    bool may_hold() {
        calls_at_peak_ = std::max(calls_at_peak_, awaited_replies_ + owed_replies_);
        if (kCallsForEachHeld * (held_ + 1) >= calls_at_peak_) return false;
        return held_ > 0 || holds_.should_try();
    }
    template <class Now>
    void begin_write(const Now& now) {
        calls_in_round_ = 0;
        if (held_ == 0) return;
        held_ = 0;
        const bool has_paid = now() - held_since_ < kHoldTime;
        holds_.record(has_paid);
        if (!has_paid) calls_at_peak_ /= 2;
    }

  private:
    // So much is written without waiting for further callers, which keeps the other side busy.
    static constexpr size_t kBatchBytes = 1024;
    // The same for the requests and replies of a round.
    static constexpr int kCallsOfWriteMax = 32;
    static constexpr int64_t kCallsForEachHeld = 3;
    // Holding packets has not paid if it has taken longer.
    static constexpr std::chrono::microseconds kHoldTime{700};

    int64_t awaited_replies_ = 0, owed_replies_ = 0;
    int calls_in_round_ = 0;     // So many requests and replies wait for the end of the round.
    int64_t held_ = 0;           // So many packets wait for further ones.
    int64_t calls_at_peak_ = 0;  // The most calls at once. A hold that does not pay halves it.
    Time held_since_;
    Backoff holds_;
};

}  // namespace cinnabar::ipc

// Decides who reads a connection. It has no thread and reads no clock. The connection guards it.
//
// One thread at a time is the *reader*. It polls briefly before it sleeps. Without a reader, the
// connection is *watched*: new bytes start a round. Watching costs both sides system calls, so a
// reader whose poll has succeeded *pauses* instead. Nothing notices new bytes during a pause, so
// the watchdog checks each pause, and ends it unless it is short.
#pragma once

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <utility>

#include "base/backoff.hpp"
#include "base/check.hpp"

namespace cinnabar::ipc {

class Reading {
  public:
    using Time = std::chrono::steady_clock::time_point;
    enum class State : uint8_t { watched, read, paused, ended };

    // It is longer than two wake-ups, so that two nodes that both sleep can get back to polling.
    static constexpr std::chrono::microseconds kPollTime{150};
    static constexpr std::chrono::microseconds kSpinTime{60};

    State state() const { return state_; }
    bool is_paused() const { return state_ == State::paused; }
    // Whether the epoll set must ask for input. It may also do so while there is a reader.
    bool wants_events() const { return wants_events_; }

    // Returns true if the caller has become the reader.
    bool try_begin() {
        if (has_reader()) return false;
        state_ = State::read;
        return true;
    }
    // The epoll set has reported input, which it does only once.
    void note_event(bool is_hang_up) { may_have_more_ |= has_reader() || is_hang_up; }
    // Returns true if there is no reader, so the caller must report the end.
    bool end() {
        const bool had_reader = has_reader();
        state_ = State::ended;
        return !had_reader;
    }

    // The reader calls these. Those that return a bool say whether the epoll set must be updated.
    bool unwatch() {
        CNB_CHECK(has_reader());
        return std::exchange(wants_events_, false);
    }
    void note_full_buffer() { may_have_more_ = true; }
    void note_batch(size_t packets) { last_batch_ = packets; }
    void pause(Time now) {
        CNB_CHECK(state_ == State::read);
        state_ = State::paused;
        paused_since_ = now;
    }
    // Any thread may also call it to end a pause. An update makes epoll report unread input again.
    bool watch() {
        CNB_CHECK(state_ != State::ended);
        state_ = State::watched;
        const bool is_stale = std::exchange(may_have_more_, false);
        return !std::exchange(wants_events_, true) || is_stale;
    }

    bool is_pause_short(Time now) const {
        return is_paused() && now - paused_since_ < kPollTime + last_batch_ * kTimeOfQuickTask;
    }

    // A poll first spins, and then yields to the other side, which may share this core.
    enum class Poll : uint8_t { none, yields, spins };
    Poll choose_poll() {
        if (!polls_.should_try()) return Poll::none;
        return spins_.should_try() ? Poll::spins : Poll::yields;
    }
    void record_poll(Poll poll, Time::duration waited) {
        if (poll == Poll::spins) spins_.record(waited < kSpinTime);
        polls_.record(waited < kPollTime);
    }

  private:
    // A pause may be longer by this for each packet of its batch.
    static constexpr std::chrono::microseconds kTimeOfQuickTask{25};

    bool has_reader() const { return state_ == State::read || state_ == State::ended; }

    State state_ = State::watched;
    bool wants_events_ = true;
    bool may_have_more_ = false;  // The carrier may have more than the reader has taken.
    Time paused_since_;
    size_t last_batch_ = 0;  // The number of packets in the last read.
    Backoff polls_{Backoff::Failure::cheap}, spins_{Backoff::Failure::cheap};
};

}  // namespace cinnabar::ipc

// The jobs of a node that wait or run, and the rules for when one may start. It has no thread and
// reads no clock. The mutex of Rounds guards it.
//
// Jobs start in the order in which they were posted, but a lane runs only so many at once. During a
// checkpoint every outcome waits for the same mutex, and each would otherwise take a thread. A
// blocked job may need a later one, so the limit rises slowly while no job of the lane starts.
#pragma once

#include <array>
#include <chrono>
#include <cstdint>
#include <functional>
#include <vector>

#include "seam/executor.hpp"

namespace cinnabar {

inline constexpr size_t kLaneCount = static_cast<size_t>(Lane::callback) + 1;

using LaneSet = uint32_t;
inline constexpr LaneSet kAllLanes = (1U << kLaneCount) - 1;

template <class... Lanes>
constexpr LaneSet lane_set(Lanes... lanes) {
    return ((1U << static_cast<unsigned>(lanes)) | ...);
}

// These jobs call participants.
inline constexpr LaneSet kCommitLanes = lane_set(Lane::step, Lane::resumed, Lane::ordered);

class JobQueue {
  public:
    using Time = Executor::Clock::time_point;

    // These jobs do not wait for a thread. They are told that they must not block.
    static constexpr LaneSet kRefusable = lane_set(Lane::handler, Lane::callback);
    // threads_needed() returns at least this.
    static constexpr size_t kReservedThreads = 3;

    void push(Lane lane, std::function<void()>&& job);
    // The lanes whose first job may start now.
    LaneSet ready() const { return queued_ & ~(at_limit_ | postponed_); }
    bool has_held_back() const { return queued_ != ready(); }
    // Whether a job of these lanes waits or runs.
    bool is_busy(LaneSet lanes) const;
    // Chooses among lanes that are ready.
    Lane next_of(LaneSet lanes) const;

    // The threads that the running jobs occupy, with one more job in `starting` unless that is
    // empty. It includes a reserve, so that handlers cannot stop commits, and neither stops timers.
    size_t threads_needed(LaneSet starting = 0) const;
    bool has_room_for_handler() const;
    // There is no thread for the lane. It is not ready until the next tick or the end of a job.
    void postpone(Lane lane) { postponed_ |= lane_set(lane); }

    std::function<void()> start(Lane lane, Time now);
    // A running job has announced that it will block. Call it at most once for a job.
    void on_blocking(Lane lane);
    // A running job has held up its round for a whole tick.
    void on_stall(Lane lane);
    void finish(Lane lane, bool has_blocked, std::chrono::nanoseconds took);
    // Whether the lane's next job will probably take longer than handing the round over.
    bool is_slow(Lane lane) const { return lane == Lane::task || of(lane).score < 0; }
    // Call it about every millisecond while jobs are held back.
    void tick(Time now);

  private:
    struct Entry {
        Entry(std::function<void()>&& run, uint64_t number) : job(std::move(run)), serial(number) {}

        std::function<void()> job;
        uint64_t serial;
    };
    struct Queue {
        std::vector<Entry> entries;
        size_t started = 0;  // So many entries at the front are used up. Never all are.
        size_t running = 0;
        size_t blocked = 0;  // These are among the running jobs.
        size_t extra = 0;    // The limit has risen by so much.
        Time last_start;
        int score = 0;  // Quick jobs raise it, and slow ones lower it.

        uint64_t first_serial() const { return entries[started].serial; }
    };

    Queue& of(Lane lane) { return queues_[static_cast<size_t>(lane)]; }
    const Queue& of(Lane lane) const { return queues_[static_cast<size_t>(lane)]; }
    void check_limit(Lane lane);

    std::array<Queue, kLaneCount> queues_;
    uint64_t serial_ = 0;
    LaneSet queued_ = 0, at_limit_ = 0, postponed_ = 0;
};

}  // namespace cinnabar

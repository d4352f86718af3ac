#include "wait/job_queue.hpp"

#include <algorithm>
#include <bit>
#include <utility>

#include "base/check.hpp"
#include "base/tid_map.hpp"

namespace cinnabar {

namespace {

struct LaneLimit {
    size_t at_once;
    int interval_ms;  // One more job may start if none has for so long.
};
constexpr std::array<LaneLimit, kLaneCount> kLaneLimits = {{
    {16, 1},        // task
    {1, 1},         // completion
    {100, 1},       // ordered
    {32, 5},        // force
    {32, 5},        // link
    {32, 5},        // step
    {32, 5},        // resumed
    {SIZE_MAX, 0},  // handler
    {SIZE_MAX, 0},  // callback
}};
constexpr size_t kExtraJobsMax = 2048, kWaitingJobsMax = 768;
// A lane that never runs empty drops its used entries when it has at least so many.
constexpr size_t kUsedEntriesMin = 256;
// This is above the number of blocking handlers that a node admits without a contended lock.
constexpr size_t kRefusableJobsMax = 1022;

constexpr std::chrono::microseconds kQuickJob{60}, kStallingJob{1000};
// One stall does not make a quick lane slow, because the thread may just have lost its core.
constexpr int kScoreMax = 32, kSlowPenalty = 4, kStallPenalty = 14;

void add_to_score(int& score, int points) {
    score = std::clamp(score + points, -kScoreMax, kScoreMax);
}

const LaneLimit& limit_of(Lane lane) {
    return kLaneLimits[static_cast<size_t>(lane)];
}

Lane first_of(LaneSet lanes) {
    return static_cast<Lane>(std::countr_zero(lanes));
}

}  // namespace

void JobQueue::push(Lane lane, std::function<void()>&& job) {
    of(lane).entries.emplace_back(std::move(job), lane == Lane::resumed ? 0 : ++serial_);
    queued_ |= lane_set(lane);
}

bool JobQueue::is_busy(LaneSet lanes) const {
    for (LaneSet rest = lanes; rest != 0; rest &= rest - 1)
        if (of(first_of(rest)).running != 0) return true;
    return (queued_ & lanes) != 0;
}

Lane JobQueue::next_of(LaneSet lanes) const {
    CNB_CHECK(lanes != 0 && (lanes & ~ready()) == 0, {"lanes", lanes});
    Lane oldest = first_of(lanes);
    for (LaneSet rest = lanes & (lanes - 1); rest != 0; rest &= rest - 1)
        if (of(first_of(rest)).first_serial() < of(oldest).first_serial()) oldest = first_of(rest);
    return oldest;
}

size_t JobQueue::threads_needed(LaneSet starting) const {
    const auto threads_for = [&](auto... lanes) {
        const size_t more = (starting & lane_set(lanes...)) != 0 ? 1 : 0;
        return std::max<size_t>((of(lanes).running + ...) + more, 1);
    };
    return threads_for(Lane::task, Lane::completion, Lane::ordered) +
           threads_for(Lane::force, Lane::link, Lane::step, Lane::resumed) +
           threads_for(Lane::handler, Lane::callback);
}

bool JobQueue::has_room_for_handler() const {
    return of(Lane::handler).running + of(Lane::callback).running < kRefusableJobsMax;
}

std::function<void()> JobQueue::start(Lane lane, Time now) {
    CNB_CHECK((ready() & lane_set(lane)) != 0);
    Queue& queue = of(lane);
    std::vector<Entry>& entries = queue.entries;
    std::function<void()> job = std::move(entries[queue.started++].job);
    if (queue.started == entries.size()) {
        clear_for_reuse(entries);
        queue.started = 0;
        queued_ &= ~lane_set(lane);
    } else if (queue.started >= kUsedEntriesMin && queue.started >= entries.size() / 2) {
        entries.erase(entries.begin(), entries.begin() + static_cast<ptrdiff_t>(queue.started));
        queue.started = 0;
    }
    ++queue.running;
    queue.last_start = now;
    check_limit(lane);
    return job;
}

void JobQueue::on_blocking(Lane lane) {
    CNB_CHECK(of(lane).blocked < of(lane).running);
    ++of(lane).blocked;
    check_limit(lane);
}

void JobQueue::on_stall(Lane lane) {
    add_to_score(of(lane).score, -kStallPenalty);
}

// A job that announces its wait holds up no round, so its time does not count against its lane.
void JobQueue::finish(Lane lane, bool has_blocked, std::chrono::nanoseconds took) {
    Queue& queue = of(lane);
    CNB_CHECK(has_blocked ? queue.blocked > 0 : queue.running > queue.blocked);
    --queue.running;
    if (has_blocked) --queue.blocked;
    add_to_score(queue.score, has_blocked || took < kQuickJob ? 1
                              : took < kStallingJob           ? -kSlowPenalty
                                                              : -kStallPenalty);
    if (queue.entries.empty()) queue.extra = std::min(queue.extra, queue.running);
    postponed_ = 0;
    check_limit(lane);
}

void JobQueue::tick(Time now) {
    postponed_ = 0;
    for (LaneSet rest = queued_ & at_limit_; rest != 0; rest &= rest - 1) {
        const Lane lane = first_of(rest);
        Queue& queue = of(lane);
        if (queue.running < limit_of(lane).at_once + queue.extra || queue.extra == kExtraJobsMax ||
            now - queue.last_start < std::chrono::milliseconds(limit_of(lane).interval_ms))
            continue;
        ++queue.extra;
        check_limit(lane);
    }
}

inline void JobQueue::check_limit(Lane lane) {
    const Queue& queue = of(lane);
    // Completions that wait for a lock or a call must not hold up the votes behind them.
    const size_t waiting = lane == Lane::resumed ? std::min(queue.blocked, kWaitingJobsMax) : 0;
    const bool is_at_limit = queue.running - waiting >= limit_of(lane).at_once + queue.extra ||
                             (lane == Lane::ordered && queue.running > queue.blocked);
    at_limit_ = is_at_limit ? at_limit_ | lane_set(lane) : at_limit_ & ~lane_set(lane);
}

}  // namespace cinnabar

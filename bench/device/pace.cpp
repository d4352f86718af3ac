#include "device/pace.hpp"

#include <sys/prctl.h>

#include <algorithm>
#include <thread>

#include "harness/clock.hpp"
#include "harness/stop.hpp"
#include "harness/throughput.hpp"

namespace cinnabar::bench {

namespace {

void sleep_until(uint64_t time_ns) {
    constexpr uint64_t kBetweenChecksNs = 100'000'000;
    for (uint64_t now = Clock::monotonic_ns(); now < time_ns; now = Clock::monotonic_ns()) {
        throw_if_stopped();
        std::this_thread::sleep_for(
            std::chrono::nanoseconds(std::min(time_ns - now, kBetweenChecksNs)));
    }
}

}  // namespace

Schedule::Schedule(uint64_t per_s, uint64_t length_ns, GiveUp give_up)
    : per_s_(per_s),
      planned_(std::max<uint64_t>((length_ns * per_s + 500'000'000) / 1'000'000'000, 1)),
      give_up_(std::move(give_up)) {}

uint64_t Schedule::due_ns(uint64_t number) const {
    return start_ns_ + number * 1'000'000'000 / per_s_;
}

std::optional<uint64_t> Schedule::take(uint64_t now_ns) {
    const std::lock_guard lock(mutex_);
    if (is_over_) return std::nullopt;
    if (taken_ == 0) start_ns_ = now_ns;
    if (now_ns > end_ns() + (end_ns() - start_ns_) / 2) {
        for (uint64_t number = taken_; due_ns(number) < now_ns; ++number)
            give_up_(due_ns(number), now_ns);
        is_over_ = true;
    }
    if (taken_ >= planned_ && due_ns(taken_) >= now_ns) is_over_ = true;
    return is_over_ ? std::nullopt : std::optional(due_ns(taken_++));
}

double run_paced(unsigned writers, Schedule& schedule,
                 const std::function<void(uint64_t due_ns)>& force) {
    // Each thread makes one call, which lasts the whole turn.
    measure_throughput(writers, 0, [&](unsigned) {
        // Otherwise the kernel may end a sleep 50 us late, which would count towards the force.
        ::prctl(PR_SET_TIMERSLACK, 1);
        while (const auto due_ns = schedule.take(Clock::monotonic_ns())) {
            sleep_until(*due_ns);
            force(*due_ns);
        }
    });
    const uint64_t end_ns = std::max(Clock::monotonic_ns(), schedule.end_ns());
    sleep_until(end_ns);
    return static_cast<double>(schedule.taken()) * 1e9 /
           static_cast<double>(end_ns - schedule.start_ns());
}

}  // namespace cinnabar::bench

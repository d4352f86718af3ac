#include "node/remote/surplus_work.hpp"

#include <algorithm>

namespace cinnabar::node {

namespace {

// A node that serves its transactions in parallel has shown no more than its load. That load may
// vary by this factor while the queue is stuck.
constexpr double kHeadroom = 1.5;

}  // namespace

void ShownCapacity::add(uint64_t finished, Duration stay, Time now, Duration half_life) {
    if (now - halved_at_ > half_life) {
        finished_ /= 2;
        stays_ /= 2;
        halved_at_ = now;
    }
    finished_ += static_cast<double>(finished);
    stays_ += stay;
}

// This is Lindley's recursion: each miss adds its work, and the time between two misses removes it.
void SurplusWork::add_miss(Time given_up, Time now, Duration wait, const ShownCapacity& capacity) {
    const Latest before = latest_.value_or(Latest{given_up, now});
    latest_ = {std::max(before.given_up, given_up), now};
    const Duration interval = latest_->given_up - before.given_up;
    const auto add = [&](Duration& surplus, Duration work) {
        surplus = std::max(surplus + work - interval, Duration::zero());
    };
    // A longer time without a return is a pause, and not the work of one transaction.
    add(observed_, std::min<Duration>(now - before.returned, wait));
    add(estimated_, capacity.time_per_transaction() / kHeadroom);
}

}  // namespace cinnabar::node

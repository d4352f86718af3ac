#include "node/remote/backlog.hpp"

#include <algorithm>

#include "base/check.hpp"

namespace cinnabar::node {

namespace {

constexpr uint64_t kExcessMissesOfOverload = 8;
// These two are shares of the time that callers wait. The second is added in each such time.
constexpr double kFirstShare = 0.5, kGrowthOfShare = 0.04;
// An observation is recent for so many times the wait that it concerns.
constexpr int kRecent = 4;

Backlog::Time recent_until(Backlog::Time time, Backlog::Duration wait) {
    return time + std::chrono::ceil<Backlog::Time::duration>(kRecent * wait);
}

// The clock may not have moved.
double rate_of(uint64_t transactions, Backlog::Duration time) {
    return static_cast<double>(transactions) / std::max(time.count(), 1e-6);
}

}  // namespace

std::optional<Backlog::Ticket> Backlog::try_enter(Time now, Duration time_left) {
    if (overload_ && now >= overload_->until) overload_.reset();
    if (overload_) {
        const Duration patience = overload_->patience;
        const double share = kFirstShare + kGrowthOfShare * ((now - last_miss_) / patience);
        const double limit = rate_ * share * std::min(time_left, patience).count();
        if (static_cast<double>(queue_length()) > limit) {
            overload_->until = recent_until(now, patience);
            return {};
        }
    }
    return Ticket{++arrivals_, finished_, now};
}

void Backlog::finish(const Ticket& ticket, Time now) {
    CNB_CHECK(ticket.number != 0 && ticket.number <= arrivals_, {"ticket", ticket.number});
    ++finished_;
    if (excess_misses_ > 0) --excess_misses_;
    if (ticket.number <= overtaken_) return;
    overtake_up_to(ticket.number);
    const Duration stay = now - ticket.arrived;
    rate_ = rate_of(finished_ - ticket.finished_before, stay);
    if (stay >= slowest_ || now - slowest_at_ > kRecent * slowest_) {
        slowest_ = stay;
        slowest_at_ = now;
    }
    if (overload_) overload_->patience = std::max(overload_->patience, stay);
}

void Backlog::miss(const Ticket& ticket, Time given_up, Time now) {
    if (ticket.number <= overtaken_) return;
    withdraw(ticket);
    const Duration waited = given_up - ticket.arrived;
    if (!overload_ || now >= overload_->until) return note_evidence(waited, now);
    // The queue was limited when this one arrived, and the rate has promised too much.
    if (ticket.arrived > overload_->began)
        rate_ = std::min(rate_, rate_of(finished_ - ticket.finished_before + 1, waited));
    overload_->patience = std::max(overload_->patience, waited);
    last_miss_ = now;
    overload_->until = recent_until(now, overload_->patience);
}

void Backlog::withdraw(const Ticket& ticket) {
    CNB_CHECK(ticket.number != 0 && ticket.number <= arrivals_, {"ticket", ticket.number});
    if (ticket.number <= overtaken_) return;
    left_.insert(ticket.number);
    overtake_up_to(overtaken_);
}

// Calls that a caller cancels together last no time, and are no evidence.
void Backlog::note_evidence(Duration waited, Time now) {
    if (now - last_miss_ > kRecent * waited) excess_misses_ = 0;
    last_miss_ = now;
    if (excess_misses_++ == 0) excess_since_ = now;
    const bool has_lasted =
        excess_misses_ >= kExcessMissesOfOverload && now - excess_since_ >= waited / 2;
    const bool is_moving = slowest_ >= waited / 2 && now - slowest_at_ <= kRecent * waited;
    if (!has_lasted || !is_moving) return;
    const Duration patience = std::max(waited, slowest_);
    overload_ = {patience, now, recent_until(now, patience)};
    excess_misses_ = 0;
}

void Backlog::overtake_up_to(uint64_t number) {
    overtaken_ = number;
    for (; !left_.empty() && *left_.begin() <= overtaken_ + 1; left_.erase(left_.begin()))
        overtaken_ = std::max(overtaken_, *left_.begin());
    CNB_CHECK(overtaken_ + left_.size() <= arrivals_, {"overtaken", overtaken_});
}

}  // namespace cinnabar::node

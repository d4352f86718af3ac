#include "node/remote/backlog.hpp"

#include <algorithm>
#include <utility>

#include "base/check.hpp"

namespace cinnabar::node {

namespace {

constexpr uint64_t kExcessMissesOfOverload = 8;
constexpr uint32_t kStreakThatOvertakes = 8;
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

// An average over a fixed number of passes would fall with each admission, and so admit more.
void Backlog::Overload::count_pass(uint32_t pass, Time now) {
    if (now >= next_halving) {
        passes /= 2;
        first_passes /= 2;
        next_halving = recent_until(now, patience_for_all_passes());
    }
    ++passes;
    if (pass == 1) ++first_passes;
}

std::optional<Backlog::Ticket> Backlog::try_enter(Time now, Duration time_left, uint32_t pass) {
    if (overload_ && now >= overload_->until) overload_.reset();
    if (overload_ && pass == 1) {
        const Duration patience = overload_->patience_for_all_passes();
        const double share = kFirstShare + kGrowthOfShare * ((now - last_miss_) / patience);
        const Duration wait = share * std::min(time_left, patience) / overload_->mean_passes();
        if (static_cast<double>(queue_length()) > rate_ * wait.count()) {
            overload_->until = recent_until(now, patience);
            return {};
        }
    }
    if (overload_) overload_->count_pass(pass, now);
    return Ticket{++arrivals_, finished_, now, pass};
}

void Backlog::finish(const Ticket& ticket, Time now) {
    ++finished_;
    if (evidence_.excess > 0 && --evidence_.excess == 0) evidence_ = {};
    if (ticket.number <= overtaken_) return;
    withdraw(ticket);
    streak_ = {streak_.length + 1, std::min(streak_.first_number, ticket.number)};
    if (streak_.length == kStreakThatOvertakes)
        overtake_up_to(std::exchange(streak_, {}).first_number);
    const Duration stay = now - ticket.arrived;
    rate_ = rate_of(finished_ - ticket.finished_before, stay);
    if (stay >= slowest_ || now - slowest_at_ > kRecent * slowest_) {
        slowest_ = stay;
        slowest_at_ = now;
    }
    if (overload_) overload_->patience = std::max(overload_->patience, stay);
}

void Backlog::miss(const Ticket& ticket, Time given_up, Time now) {
    streak_ = {};
    if (ticket.number <= overtaken_) return;
    withdraw(ticket);
    const Duration waited = given_up - ticket.arrived;
    if (!overload_ || now >= overload_->until) return note_evidence(ticket, waited, now);
    // The queue was limited when this one arrived, and the rate has promised too much.
    if (ticket.arrived > overload_->began)
        rate_ = std::min(rate_, rate_of(finished_ - ticket.finished_before + 1, waited));
    overload_->patience = std::max(overload_->patience, waited);
    last_miss_ = now;
    overload_->until = recent_until(now, overload_->patience_for_all_passes());
}

void Backlog::withdraw(const Ticket& ticket) {
    CNB_CHECK(ticket.number != 0 && ticket.number <= arrivals_, {"ticket", ticket.number});
    if (ticket.number == overtaken_ + 1)
        overtake_up_to(ticket.number);
    else if (ticket.number > overtaken_)
        left_.insert(ticket.number);
}

// Calls that a caller cancels together last no time, and are no evidence.
void Backlog::note_evidence(const Ticket& ticket, Duration waited, Time now) {
    if (evidence_.misses == 0 ||
        now - last_miss_ > kRecent * std::max(waited, evidence_.mean_wait()))
        evidence_ = {.since = now};
    last_miss_ = now;
    evidence_.excess += ticket.pass;
    ++evidence_.misses;
    evidence_.waited += waited;
    const Duration wait = evidence_.mean_wait();
    const bool has_lasted =
        std::min(evidence_.excess, evidence_.misses) >= kExcessMissesOfOverload &&
        now - evidence_.since >= wait / 2;
    const bool is_moving =
        slowest_ >= wait / 2 && now - slowest_at_ <= kRecent * std::max(wait, slowest_);
    if (!has_lasted || !is_moving) return;
    const Duration patience = std::max(wait, slowest_);
    overload_ = {.patience = patience, .began = now, .until = recent_until(now, patience)};
    evidence_ = {};
}

void Backlog::overtake_up_to(uint64_t number) {
    overtaken_ = std::max(overtaken_, number);
    for (; !left_.empty() && *left_.begin() <= overtaken_ + 1; left_.erase(left_.begin()))
        overtaken_ = std::max(overtaken_, *left_.begin());
    CNB_CHECK(overtaken_ + left_.size() <= arrivals_, {"overtaken", overtaken_});
}

}  // namespace cinnabar::node

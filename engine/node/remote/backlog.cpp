#include "node/remote/backlog.hpp"

#include <algorithm>
#include <utility>

#include "base/check.hpp"

namespace cinnabar::node {

namespace {

constexpr uint64_t kMissesForEachFinish = 3;
constexpr uint64_t kExcessOfOverload = 8, kExcessOfRelapse = 4;
constexpr uint32_t kStreakThatOvertakes = 8;
// These two are shares of the time that callers wait. The second is added in each such time.
constexpr double kFirstShare = 0.5, kGrowthOfShare = 0.04;
// The surplus work must be so many times the time that callers wait.
constexpr int kSurplusOfOverload = 2;
// A node that serves its transactions in parallel has shown no more capacity than its load. That
// load may grow by this factor while the queue is stuck.
constexpr double kHeadroom = 1.5;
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
        const double share =
            kFirstShare + kGrowthOfShare * ((now - overload_->last_relapse) / patience);
        const Duration wait = share * std::min(time_left, patience) / overload_->mean_passes();
        if (static_cast<double>(queue_length()) > rate_ * wait.count()) {
            overload_->until = recent_until(now, patience);
            return {};
        }
    }
    if (overload_) overload_->count_pass(pass, now);
    return Ticket{++arrivals_, finished_, now, time_left, pass};
}

void Backlog::finish(const Ticket& ticket, Time now) {
    ++finished_;
    evidence_.excess -= std::min(evidence_.excess, kMissesForEachFinish);
    if (evidence_.excess == 0) evidence_ = {};
    const Duration stay = now - ticket.arrived;
    quickest_ = std::min(quickest_, stay);
    if (ticket.number <= overtaken_) return;
    withdraw(ticket);
    streak_ = {streak_.length + 1, std::min(streak_.first_number, ticket.number)};
    if (streak_.length == kStreakThatOvertakes)
        overtake_up_to(std::exchange(streak_, {}).first_number);
    const uint64_t finished_meanwhile = finished_ - ticket.finished_before;
    rate_ = rate_of(finished_meanwhile, stay);
    // The few that finish among misses would understate the capacity.
    if (evidence_.misses == 0)
        capacity_.add(finished_meanwhile, stay, now, kRecent * ticket.time_left);
    if (stay >= slowest_ || now - slowest_at_ > kRecent * slowest_) {
        // A queue that was stuck has begun to move, and its earlier misses say nothing about that.
        if (!overload_ && evidence_.misses > 0 && !is_moving(now) &&
            stay >= evidence_.mean_wait() / 2)
            evidence_ = {};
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
    observe_work(waited, given_up, now);
    if (!has_waited_long(ticket, waited, now)) return;
    if (overload_ && now >= overload_->until) overload_.reset();
    note_evidence(ticket, given_up, now);
    if (!overload_) return consider_overload(now);
    overload_->patience = std::max(overload_->patience, waited);
    if (evidence_.excess < kExcessOfRelapse) return;
    // The queue was limited when this one arrived, and the rate has promised too much.
    if (ticket.arrived > overload_->began)
        rate_ = std::min(rate_, rate_of(finished_ - ticket.finished_before + 1, waited));
    overload_->last_relapse = now;
    overload_->until = recent_until(now, overload_->patience_for_all_passes());
}

// A caller also gives up because another call has failed, or has answered first. That is a timeout
// only if it has waited as long as any caller does, and much longer than the work can take.
bool Backlog::has_waited_long(const Ticket& ticket, Duration waited, Time now) const {
    if (waited + kRounding >= ticket.time_left) return true;
    const bool is_known = now - slowest_at_ <= kRecent * slowest_;
    return waited >= 2 * quickest_ && (!is_known || waited >= 0.75 * slowest_);
}

void Backlog::withdraw(const Ticket& ticket) {
    CNB_CHECK(ticket.number != 0 && ticket.number <= arrivals_, {"ticket", ticket.number});
    if (ticket.number == overtaken_ + 1)
        overtake_up_to(ticket.number);
    else if (ticket.number > overtaken_)
        left_.insert(ticket.number);
}

// The time since the last miss was this handler's work, unless it is so long that it was a pause.
// A call that was cancelled at once counts too, since its handler can hold up the queue as well.
void Backlog::observe_work(Duration waited, Time given_up, Time now) {
    const Duration work = now - std::exchange(last_miss_at_, now);
    const Duration work_max = std::max(waited, capacity_.time_per_transaction());
    observed_surplus_.add(std::min(work, work_max), given_up);
}

void Backlog::note_evidence(const Ticket& ticket, Time given_up, Time now) {
    const Duration waited = given_up - ticket.arrived;
    if (evidence_.misses == 0 ||
        now - evidence_.latest > kRecent * std::max(waited, evidence_.mean_wait()))
        evidence_ = {.since = now};
    evidence_.latest = now;
    evidence_.excess += 1 + kMissesForEachFinish * (ticket.pass - 1);
    ++evidence_.misses;
    evidence_.waited += waited;
    evidence_.estimated_surplus.add(capacity_.time_per_transaction() / kHeadroom, given_up);
}

bool Backlog::is_moving(Time now) const {
    const Duration wait = evidence_.mean_wait();
    return slowest_ >= wait / 2 && now - slowest_at_ <= kRecent * std::max(wait, slowest_);
}

// Calls that a caller cancels together last no time, and are no evidence.
void Backlog::consider_overload(Time now) {
    const Duration wait = evidence_.mean_wait();
    const bool has_lasted = std::min(evidence_.excess, evidence_.misses) >= kExcessOfOverload &&
                            now - evidence_.since >= wait / 2;
    if (!has_lasted) return;
    if (!is_moving(now)) {
        const Duration surplus =
            std::max(observed_surplus_.amount(), evidence_.estimated_surplus.amount());
        if (surplus <= kSurplusOfOverload * wait) return;
        // With a rate of 0, one handler that hangs would keep every transaction out.
        rate_ = std::max(rate_, rate_of(1, wait));
    }
    const Duration patience = std::max(wait, slowest_);
    overload_ = {.patience = patience,
                 .began = now,
                 .last_relapse = now,
                 .until = recent_until(now, patience)};
}

void Backlog::overtake_up_to(uint64_t number) {
    overtaken_ = std::max(overtaken_, number);
    for (; !left_.empty() && *left_.begin() <= overtaken_ + 1; left_.erase(left_.begin()))
        overtaken_ = std::max(overtaken_, *left_.begin());
    CNB_CHECK(overtaken_ + left_.size() <= arrivals_, {"overtaken", overtaken_});
}

}  // namespace cinnabar::node

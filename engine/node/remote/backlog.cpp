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
// The growth of the overrun that shows an overload, as a multiple of the time that callers wait.
constexpr double kOverrunOfOverload = 1.5;
// These two confirm that a slow transaction has waited in a queue.
constexpr double kOverrunOfQueue = 0.25;
constexpr uint32_t kLongLockQueue = 4;
// Parallel workers reorder neighbours. To bypass a miss is to arrive later by this share of its
// wait.
constexpr double kDistanceThatBypasses = 0.25;
// A lock is swamped at this multiple of its capacity, which leaves room for random arrivals.
constexpr double kLoadThatSwamps = 1.5;
constexpr double kWeightOfLatestWork = 0.125;
// The misses of a relapse end when the queue has been worked off, which takes about one wait.
constexpr double kWaitsThatRefute = 1.5;
// A working limit has stays of about `kFirstShare` of the time that callers wait.
constexpr double kStayThatConfirms = kFirstShare / 2;
// A transaction with this multiple of the time that the misses had can outlast their queue.
constexpr double kTimeThatSuffices = 1.25;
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

// Calls that a caller cancels together last no time, and are no evidence.
bool Backlog::Evidence::has_lasted() const {
    return std::min(excess, misses) >= kExcessOfOverload && latest - since >= mean_wait() / 2;
}

bool Backlog::Evidence::refutes(const Overload& overload) const {
    if (std::min(excess, misses) < kExcessOfRelapse) return false;
    // A few transactions bypass a real queue too, by luck at an unfair mutex or on other keys.
    if (was_bypassed && !overload.is_confirmed) return true;
    return latest - since >= kWaitsThatRefute * overload.patience_for_all_passes();
}

std::optional<Backlog::Ticket> Backlog::try_enter(Time now, Duration time_left, Duration timeout) {
    const Duration time_of_call = timeout == Duration{} ? time_left : std::min(timeout, time_left);
    const Ticket ticket{0, finished_, now, time_left, {1, now}, time_of_call};
    end_expired_overload(now);
    if (is_spared(ticket)) return ticket;
    if (overload_ && !is_within_limit(now, time_left)) {
        overload_->until = recent_until(now, overload_->patience_for_all_passes());
        return {};
    }
    return enqueue(ticket);
}

// The timeout of a later call does not count, because a first call does not show it.
Backlog::Ticket Backlog::enter_again(Time now, Duration time_left, const Passes& earlier) {
    const Passes passes{earlier.count + 1, earlier.began, earlier.stayed};
    const Ticket ticket{0, finished_, now, time_left, passes, time_left};
    end_expired_overload(now);
    return is_spared(ticket) ? ticket : enqueue(ticket);
}

// The time counts from the first pass, so a transaction stays spared as its deadline nears.
bool Backlog::is_spared(const Ticket& ticket) const {
    const Duration time = ticket.arrived - ticket.passes.began + ticket.time_of_call;
    return overload_ && time > kTimeThatSuffices * overload_->time_of_misses;
}

Backlog::Ticket Backlog::enqueue(Ticket ticket) {
    ticket.number = ++arrivals_;
    if (overload_) {
        overload_->last_admission = ticket.arrived;
        overload_->count_pass(ticket.passes.count, ticket.arrived);
    }
    return ticket;
}

bool Backlog::is_within_limit(Time now, Duration time_left) const {
    // Transactions that hang must not keep all others out, since only those can refute the limit.
    if (now - overload_->last_admission >= overload_->patience) return true;
    const Duration patience = overload_->patience_for_all_passes();
    const double share =
        kFirstShare + kGrowthOfShare * ((now - overload_->last_relapse) / patience);
    const Duration wait = share * std::min(time_left, patience) / overload_->mean_passes();
    return static_cast<double>(queue_length()) <= rate_ * wait.count();
}

void Backlog::finish(const Ticket& ticket, Time now) {
    if (ticket.number == 0) return;
    ++finished_;
    evidence_.excess -= std::min(evidence_.excess, kMissesForEachFinish);
    if (evidence_.excess == 0) evidence_ = {};
    evidence_.swamped = {};
    const Duration stay = now - ticket.arrived;
    if (has_outlasted_misses(stay)) return withdraw(ticket);
    quickest_ = std::min(quickest_, stay);
    const bool is_in_order = ticket.number == overtaken_ + 1;
    if (ticket.arrived >= newest_arrived_) {
        newest_.add(stay, is_in_order);
        newest_arrived_ = ticket.arrived;
    }
    if (ticket.number <= overtaken_) return;
    withdraw(ticket);
    streak_ = {streak_.length + 1, std::min(streak_.first_number, ticket.number)};
    if (streak_.length == kStreakThatOvertakes)
        overtake_up_to(std::exchange(streak_, {}).first_number);
    rate_ = rate_of(finished_ - ticket.finished_before, stay);
    const Duration work(1 / rate_), usual = usual_work_.value_or(work);
    usual_work_ = usual + kWeightOfLatestWork * (work - usual);
    note_slowest(ticket, is_in_order, now);
    if (!overload_) return;
    overload_->patience = std::max(overload_->patience, stay);
    if (stay >= kStayThatConfirms * overload_->patience) overload_->is_confirmed = true;
}

// The stay of a patient transaction says nothing about a queue that the others leave much earlier.
bool Backlog::has_outlasted_misses(Duration stay) const {
    if (overload_) return stay > kTimeThatSuffices * overload_->time_of_misses;
    return evidence_.misses > 0 && stay > kTimeThatSuffices * evidence_.time_of_misses;
}

void Backlog::note_slowest(const Ticket& ticket, bool is_in_order, Time now) {
    const Duration stay = now - ticket.arrived;
    // An old stay yields to a similar one, lest it expire just after it has hidden a new ascent.
    const bool renews = stay >= slowest_.stay() / 2 && now - slowest_at_ >= slowest_.stay();
    if (stay < slowest_.stay() && !renews && is_slowest_recent(now)) return;
    const bool was_stuck = !overload_ && evidence_.misses > 0 && !has_finished_slowly(now);
    // Healthy transactions bypass the misses of an outage. For as long as those misses last, a slow
    // one among them is taken for an outlier.
    if (was_stuck && evidence_.was_bypassed && evidence_.has_lasted()) return;
    slowest_.add(stay, is_in_order);
    slowest_at_ = now;
    lock_queue_of_slowest_ = ticket.lock_queue;
    // A queue that was stuck has begun to move, and its earlier misses say nothing about that.
    if (was_stuck && has_finished_slowly(now)) evidence_ = {};
}

void Backlog::miss(const Ticket& ticket, Time given_up, Time now) {
    if (ticket.number == 0) return;
    streak_ = {};
    if (ticket.number <= overtaken_) return;
    withdraw(ticket);
    const Duration waited = given_up - ticket.arrived;
    // A call that was cancelled at once counts here too, since its handler can hold up the queue.
    overrun_.add(given_up, now, work_at_most(waited));
    if (!has_waited_long(ticket, waited, now)) return;
    end_expired_overload(now);
    const bool was_limited = overload_ && ticket.arrived > overload_->began;
    // The limit is judged by the transactions that it has admitted.
    if (was_limited && evidence_.since <= overload_->began) evidence_ = {};
    note_evidence(ticket, waited, now);
    if (!overload_) {
        if (evidence_.has_lasted() && is_moving(now)) begin_overload(now);
        return;
    }
    if (evidence_.got_lock || has_overrun_of_overload(waited)) overload_->is_confirmed = true;
    if (was_limited && evidence_.refutes(*overload_)) {
        slowest_.discount();
        newest_.discount();
        evidence_ = {};
        return overload_.reset();
    }
    overload_->time_of_misses = std::max(overload_->time_of_misses, evidence_.time_of_misses);
    overload_->patience = std::max(overload_->patience, waited);
    if (evidence_.excess < kExcessOfRelapse) return;
    // The rate has promised too much.
    if (was_limited)
        rate_ = std::min(rate_, rate_of(finished_ - ticket.finished_before + 1, waited));
    overload_->last_relapse = now;
    overload_->until = recent_until(now, overload_->patience_for_all_passes());
}

// A caller also gives up because another call has failed, or has answered first. That is a timeout
// only if it has waited as long as any caller does, and much longer than the work can take. It must
// also have used most of its stated time, or it would look like a patient caller when it arrives.
bool Backlog::has_waited_long(const Ticket& ticket, Duration waited, Time now) const {
    if (waited + kRounding >= ticket.time_left) return true;
    if (ticket.time_of_call > kTimeThatSuffices * waited) return false;
    return waited >= 2 * quickest_ && (!is_slowest_recent(now) || waited >= 0.75 * slowest_.stay());
}

void Backlog::withdraw(const Ticket& ticket) {
    CNB_CHECK(ticket.number <= arrivals_, {"ticket", ticket.number});
    if (ticket.number == overtaken_ + 1)
        overtake_up_to(ticket.number);
    else if (ticket.number > overtaken_)
        left_.insert(ticket.number);
}

void Backlog::note_evidence(const Ticket& ticket, Duration waited, Time now) {
    if (evidence_.misses == 0 ||
        now - evidence_.latest > kRecent * std::max(waited, evidence_.mean_wait()))
        evidence_ = {.since = now};
    evidence_.latest = now;
    evidence_.excess += 1 + kMissesForEachFinish * (ticket.passes.count - 1);
    ++evidence_.misses;
    evidence_.waited += waited;
    evidence_.time_of_misses =
        std::max(evidence_.time_of_misses, ticket.passes.stayed + ticket.time_of_call);
    if (ticket.lock_queue >= kLongLockQueue) evidence_.got_lock = true;
    if (newest_arrived_ > ticket.arrived + kDistanceThatBypasses * waited)
        evidence_.was_bypassed = true;
    if (has_left_swamped_lock(ticket, waited)) evidence_.swamped.extend_to(now);
}

// After a pause, every transaction may get its lock too late to finish. Holders that wait for a
// failed service or disk look the same, so more must also have arrived than the lock can serve.
bool Backlog::has_left_swamped_lock(const Ticket& ticket, Duration waited) const {
    if (ticket.lock_queue == 0 || !usual_work_) return false;
    const Duration hold = *usual_work_ - (ticket.lock_requested - ticket.arrived);
    return ticket.lock_queue * hold > kLoadThatSwamps * waited;
}

// A handler that takes longer than its usual work has met a pause, or a slow service behind it.
Backlog::Duration Backlog::work_at_most(Duration waited) const {
    return usual_work_ ? std::min(*usual_work_, std::max(waited, quickest_)) : waited;
}

bool Backlog::is_slowest_recent(Time now, Duration wait) const {
    return now - slowest_at_ <= kRecent * std::max(wait, slowest_.stay());
}

// If even the quickest transaction is slow, then a long stay is no sign of a queue.
bool Backlog::has_finished_slowly(Time now) const {
    const Duration wait = evidence_.mean_wait();
    return slowest_.stay() >= std::max(wait / 2, 2 * quickest_) && is_slowest_recent(now, wait);
}

bool Backlog::has_overrun_of_overload(Duration wait) const {
    return overrun_.growth() > kOverrunOfOverload * wait;
}

bool Backlog::is_moving(Time now) const {
    const Duration wait = evidence_.mean_wait();
    if (has_overrun_of_overload(wait) || evidence_.swamped.length >= wait) return true;
    if (!has_finished_slowly(now)) return false;
    if (lock_queue_of_slowest_ >= kLongLockQueue && evidence_.got_lock && !evidence_.was_bypassed)
        return true;
    if (slowest_.is_steady() && overrun_.growth() > kOverrunOfQueue * wait) return true;
    // Each series can miss a queue. An unfair mutex lets some of the newest finish quickly, and the
    // slowest may still be an earlier outlier.
    return newest_.stay() >= wait / 2 && (newest_.is_steady() || slowest_.is_steady());
}

void Backlog::begin_overload(Time now) {
    const Duration wait = evidence_.mean_wait();
    const Duration patience = std::max(wait, slowest_.stay());
    overload_ = {.patience = patience,
                 .time_of_misses = evidence_.time_of_misses,
                 .began = now,
                 .last_relapse = now,
                 .last_admission = now,
                 .until = recent_until(now, patience)};
}

void Backlog::end_expired_overload(Time now) {
    if (overload_ && now >= overload_->until) overload_.reset();
}

void Backlog::overtake_up_to(uint64_t number) {
    overtaken_ = std::max(overtaken_, number);
    for (; !left_.empty() && *left_.begin() <= overtaken_ + 1; left_.erase(left_.begin()))
        overtaken_ = std::max(overtaken_, *left_.begin());
    CNB_CHECK(overtaken_ + left_.size() <= arrivals_, {"overtaken", overtaken_});
}

}  // namespace cinnabar::node

#include "wait/leadership.hpp"

#include <algorithm>
#include <utility>

#include "base/check.hpp"

namespace cinnabar {

namespace {

// Each tick takes a core from some leader, so there are fewer while only the loop is at work.
constexpr std::chrono::milliseconds kBusyLoopTick = LoopState::kPatience / 2;
// While the loop is idle, the watchdog looks for unread input so often.
constexpr std::chrono::milliseconds kIdleLoopTick{35};

}  // namespace

// --- Who does what ------------------------------------------------------------------------------

LaneSet Leadership::lanes_of_loop(const Work& work) const {
    constexpr LaneSet kOwnCallbacks = lane_set(Lane::completion, Lane::callback);
    return is_shared(work) ? loop_.lanes() & kOwnCallbacks : loop_.lanes();
}

LaneSet Leadership::lanes_of_threads(const Work& work) const {
    return loop_.leads() ? kAllLanes & ~lanes_of_loop(work) : kAllLanes;
}

// A thread writes at the end of its own round, so what is left is the loop's.
bool Leadership::has_work_for_threads(const Work& work) const {
    if (loop_.leads()) return (work.ready & ~lanes_of_loop(work)) != 0;
    return work.ready != 0 || work.has_output;
}

Leadership::Calls Leadership::decide(const Work& work, const Seat* caller) {
    Calls calls;
    const bool needs_standby =
        has_connections_ && is_vacant() && !has_lingerer_ && do_threads_read(work);
    calls.changes_standby = std::exchange(is_on_standby_, needs_standby) != needs_standby;
    if (is_vacant() || wants_helper_) call_thread(work, caller, calls);
    if (loop_.phase() == LoopState::Phase::asleep)
        calls.loop = loop_.wake_for(work.has_output || (work.ready & lanes_of_loop(work)) != 0);
    if (ticks_left_ != kTicksAfterWork) {
        calls.watchdog = std::exchange(has_earlier_timer_, false);
        if (work.needs_ticks || !leaders_.empty())
            calls.watchdog |= std::exchange(ticks_left_, kTicksAfterWork) == 0;
        calls.watchdog |= loop_.begin_watch();
    }
    return calls;
}

// A leader that polls runs its own jobs. After the close, each thread calls the next as it ends.
void Leadership::call_thread(const Work& work, const Seat* caller, Calls& calls) {
    const bool is_needed = is_closed_ || wants_helper_ ||
                           (has_work_for_threads(work) && (caller == nullptr || !caller->leads()));
    if (has_lingerer_ && !loop_.leads()) {
        calls.lingerer = is_needed && !std::exchange(is_lingerer_called_, true);
        return;
    }
    calls.new_thread = idle_ == 0 && !is_closed_ && (is_needed || is_on_standby_);
    calls.idle_thread = is_needed && !std::exchange(is_idle_thread_called_, true);
}

// --- The threads --------------------------------------------------------------------------------

// Standby ends by itself when it has woken one thread.
void Leadership::on_woken(Woken how) {
    CNB_CHECK(idle_ > 0);
    --idle_;
    if (how == Woken::by_call) is_idle_thread_called_ = false;
    if (how == Woken::by_input) is_on_standby_ = false;
}

bool Leadership::try_lead(Seat& seat) {
    seat.has_advanced_ = true;
    if (seat.leads()) return true;
    if (is_closed_ || (!std::exchange(wants_helper_, false) && !is_vacant())) return false;
    const bool polls = seat.state_ == State::aside_from_polling;
    leaders_.push_back(&seat);
    polling_ += polls ? 1 : 0;
    seat.state_ = polls ? State::polling : State::leading;
    return true;
}

void Leadership::resign(Seat& seat) {
    if (!seat.leads()) return;
    const bool polls = seat.state_ == State::polling;
    const size_t removed = std::erase(leaders_, &seat);
    polling_ -= polls ? 1 : 0;
    seat.state_ = polls ? State::aside_from_polling : State::aside;
    CNB_CHECK(removed == 1 && polling_ <= leaders_.size(), {"polling", polling_});
}

void Leadership::on_read(int sources, bool has_interruption) {
    if (has_interruption) is_lingerer_called_ = false;
    has_kept_up_ |= sources < 2;
    if (sources == 0) reads_left_ = 0;
}

// A helper has no reason to stay. The loop would take a lingerer's interruptions.
bool Leadership::try_linger(Seat& seat, const Work& work) {
    CNB_CHECK(seat.state_ == State::leading);
    if (has_lingerer_ || leaders_.size() != polling_ + 1 || loop_.leads() ||
        has_work_for_threads(work))
        return false;
    resign(seat);
    has_lingerer_ = true;
    return true;
}

void Leadership::end_lingering() {
    CNB_CHECK(has_lingerer_);
    has_lingerer_ = false;
}

bool Leadership::try_poll(Seat& seat, const Work& work) {
    if (seat.state_ != State::leading || polling_ >= leaders_max_ || !may_go_on_polling(work))
        return false;
    seat.state_ = State::polling;
    ++polling_;
    CNB_CHECK(polling_ <= leaders_.size(), {"polling", polling_});
    return true;
}

// An idle thread must be left for the other connections.
bool Leadership::may_go_on_polling(const Work& work) const {
    return idle_ > 0 && !loop_.leads() && !has_work_for_threads(work);
}

void Leadership::end_polling(Seat& seat) {
    resign(seat);
    CNB_CHECK(seat.state_ == State::aside_from_polling);
    seat.state_ = State::aside;
}

// --- Syncs --------------------------------------------------------------------------------------

Leadership::Gathering Leadership::gather(const Seat& seat, const Work& work, Time now) {
    CNB_CHECK((work.ready & lane_set(Lane::force)) != 0);
    if (!gathers_until_) {
        gathers_until_ = now + kGatheringMax;
        reads_left_ = kReadsBeforeSyncMax;
    }
    if (now >= *gathers_until_ || !keeps_lead_for_sync(seat, work)) return Gathering::is_over;
    if (work.ready != lane_set(Lane::force)) return Gathering::runs_other_jobs;
    if (reads_left_ == 0) return Gathering::is_over;
    --reads_left_;
    return yields_.should_try() ? Gathering::yields_and_reads : Gathering::reads;
}

// If that sync stalls after all, the watchdog deposes the leader.
bool Leadership::keeps_lead_for_sync(const Seat& seat, const Work& work) const {
    return may_gather() && has_connections_ && seat.leads() && !loop_.leads() && !work.has_guests;
}

void Leadership::on_sync(std::chrono::nanoseconds took) {
    const int change = took < kQuickSync ? 1 : -1;
    quick_syncs_ = took < kSlowSync ? std::clamp(quick_syncs_ + change, 0, 2 * kQuickSyncsMin) : 0;
    gathers_until_.reset();
}

// --- The watchdog -------------------------------------------------------------------------------

Leadership::Time Leadership::next_tick_after(Time last) const {
    if (ticks_left_ > 0) return last + kTick;
    if (loop_.is_watched()) return last + kBusyLoopTick;
    return loop_.leads() ? last + kIdleLoopTick : Time::max();
}

std::vector<Lane> Leadership::tick(Time now, bool has_input) {
    if (ticks_left_ > 0) --ticks_left_;
    std::vector<Lane> stalled;
    for (size_t i = leaders_.size(); i-- > 0;) {
        Seat& leader = *leaders_[i];
        if (std::exchange(leader.has_advanced_, false)) continue;
        if (leader.job) stalled.push_back(*leader.job);
        resign(leader);
    }
    wants_helper_ = !std::exchange(has_kept_up_, false) && has_connections_ && !loop_.leads() &&
                    !is_vacant() && leaders_.size() < leaders_max_;
    loop_.tick(now, has_input);
    if (shared_until_ && now >= *shared_until_) shared_until_.reset();
    return stalled;
}

}  // namespace cinnabar

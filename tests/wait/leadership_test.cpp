// Drives Leadership with seeded events of threads, an event loop and the watchdog, and checks its
// three promises after each decision.
#include "wait/leadership.hpp"

#include <gtest/gtest.h>

#include <algorithm>
#include <bit>
#include <list>
#include <map>
#include <random>

#include "seed.hpp"

namespace cinnabar {
namespace {

using Phase = LoopState::Phase;
using Woken = Leadership::Woken;
constexpr LaneSet kOfLoop = lane_set(Lane::completion, Lane::callback, Lane::force) | kCommitLanes;

// Each step is one that Rounds makes under its mutex.
class Model {
  public:
    Model(uint64_t seed, size_t leaders_max, bool has_loop)
        : random_(seed), leaders_max_(leaders_max), has_loop_(has_loop), rules_(true, leaders_max) {
        start_thread();
    }

    void step() {
        Thread* caller = nullptr;
        const uint64_t kind = random_() % 16;
        if (kind < 2)
            happen();
        else if (kind < 4 && has_loop_)
            step_loop();
        else if (kind == 4)
            tick();
        else
            step_thread(
                *(caller = &*std::next(threads_.begin(),
                                       static_cast<ptrdiff_t>(random_() % threads_.size()))));
        decide(caller);
        check(caller);
    }

    std::map<std::string, int> seen;

  private:
    enum class At : uint8_t { idle, round_start, in_round, in_job, lingering, round_end };
    struct Thread {
        At at = At::idle;
        bool polls = false;
        Leadership::Seat seat;
    };

    bool one_in(uint64_t cases) { return random_() % cases == 0; }
    void post() { work_.ready |= 1U << random_() % kLaneCount; }
    bool take_job(LaneSet lanes, std::optional<Lane>& job) {
        const LaneSet ready = work_.ready & lanes;
        if (ready == 0) return false;
        job = static_cast<Lane>(std::countr_zero(ready));
        work_.ready &= ~lane_set(*job);
        if (job == Lane::handler && one_in(50)) rules_.on_blocking_handler(now_);
        return true;
    }
    void read() {
        if (has_input_) post();
        rules_.on_read(std::exchange(has_input_, false) ? 1 + int(one_in(2)) : 0,
                       std::exchange(is_interrupted_, false));
    }
    void start_thread() {
        threads_.emplace_back();
        rules_.on_idle();
    }

    void happen() {
        if (one_in(2)) post();
        has_input_ |= one_in(3);
        if (one_in(20)) work_.has_guests = !work_.has_guests;
    }
    void tick() {
        now_ += std::chrono::milliseconds(one_in(200) ? 3000 : 1);
        seen["deposed"] += int(rules_.tick(now_, has_input_).size());
    }
    void step_loop() {
        LoopState& loop = rules_.loop();
        std::optional<Lane> job;
        if (loop.phase() != Phase::in_round) {
            if (one_in(3)) loop.begin_round(kOfLoop);
        } else if (loop.advance() && take_job(rules_.lanes_of_loop(work_), job)) {
            ++seen[work_.has_guests ? "the loop shares" : "the loop runs a job"];
            EXPECT_TRUE(!work_.has_guests || job == Lane::callback || job == Lane::completion);
            if (one_in(10)) loop.resign();
        } else {
            const bool is_busy = has_input_;
            read();
            loop.end_round(is_busy);
        }
    }
    void step_thread(Thread& thread) {
        Leadership::Seat& seat = thread.seat;
        switch (thread.at) {
            case At::idle: return wake(thread);
            case At::round_start: return begin_round(thread);
            case At::lingering:
                if (!has_input_ && !is_interrupted_ && !one_in(20)) return;
                rules_.end_lingering();
                rules_.try_lead(seat);
                read();
                thread.at = At::in_round;
                return;
            case At::in_job:
                if (one_in(3)) post();
                if (one_in(10)) rules_.resign(seat);  // It announces that it will block.
                if (one_in(2)) return;
                seat.job.reset();
                thread.at = At::in_round;
                return;
            case At::in_round:
                thread.at =
                    rules_.try_lead(seat) && take_job(rules_.lanes_of_threads(work_), seat.job)
                        ? At::in_job
                        : At::round_end;
                return;
            case At::round_end: return end_round(thread);
        }
    }
    void wake(Thread& thread) {
        if (std::exchange(is_idle_thread_called_, false))
            rules_.on_woken(Woken::by_call);
        else if (has_input_ && std::exchange(is_standby_armed_, false))
            rules_.on_woken(Woken::by_input);
        else
            return;
        thread.at = At::round_start;
    }
    void begin_round(Thread& thread) {
        if (!rules_.try_lead(thread.seat)) return become_idle(thread);
        thread.at = At::in_round;
        if (!rules_.do_threads_read(work_)) return;
        if (!one_in(3) || !rules_.try_linger(thread.seat, work_)) return read();
        thread.at = At::lingering;
        ++seen["lingers"];
    }
    void end_round(Thread& thread) {
        if (thread.polls ? one_in(2) && rules_.may_go_on_polling(work_)
                         : one_in(2) && rules_.try_poll(thread.seat, work_)) {
            thread.polls = true;
            thread.at = At::in_round;
            ++seen["polls"];
            return;
        }
        if (std::exchange(thread.polls, false)) rules_.end_polling(thread.seat);
        if (one_in(2) || rules_.has_work_for_threads(work_))
            thread.at = At::round_start;
        else
            become_idle(thread);
    }
    void become_idle(Thread& thread) {
        rules_.resign(thread.seat);
        rules_.on_idle();
        thread.at = At::idle;
    }

    void decide(const Thread* caller) {
        const Leadership::Calls calls = rules_.decide(work_, caller ? &caller->seat : nullptr);
        if (calls.changes_standby) is_standby_armed_ = rules_.is_on_standby();
        if (calls.new_thread) start_thread();
        is_idle_thread_called_ |= calls.idle_thread;
        is_interrupted_ |= calls.lingerer;
    }
    template <class Test>
    size_t count(const Test& test) const {
        return static_cast<size_t>(std::ranges::count_if(threads_, test));
    }
    void check(const Thread* caller) {
        const size_t leaders = count([](auto& one) { return one.seat.leads() && !one.polls; });
        const size_t pollers = count([](auto& one) { return one.seat.leads() && one.polls; });
        const size_t idle = count([](auto& one) { return one.at == At::idle; });
        const size_t lingerers = count([](auto& one) { return one.at == At::lingering; });
        const LoopState& loop = rules_.loop();
        ASSERT_EQ(idle, rules_.idle_threads());
        ASSERT_TRUE(lingerers <= 1 && leaders <= leaders_max_);
        seen["has a helper"] += int(leaders > 1);

        const bool is_one_coming = (is_idle_thread_called_ && idle > 0) ||
                                   (is_interrupted_ && lingerers > 0) ||
                                   (caller != nullptr && caller->seat.leads());
        const LaneSet of_threads = work_.ready & rules_.lanes_of_threads(work_);
        ASSERT_TRUE(of_threads == 0 || leaders > 0 || is_one_coming) << "the threads sleep";
        ASSERT_TRUE(of_threads == work_.ready || (loop.leads() && loop.phase() != Phase::asleep))
            << "the loop sleeps";
        const bool is_read_by_thread = leaders + lingerers > 0 || (is_standby_armed_ && idle > 0);
        ASSERT_TRUE(is_read_by_thread || (loop.leads() && !work_.has_guests)) << "no reader";
        ASSERT_TRUE(leaders + pollers == 0 || rules_.is_ticking());
        ASSERT_TRUE(!loop.leads() || rules_.next_tick_after(now_) != Leadership::Time::max());
    }

    std::mt19937_64 random_;
    const size_t leaders_max_;
    const bool has_loop_;
    Leadership rules_;
    Leadership::Work work_;
    Leadership::Time now_ = Leadership::Time() + std::chrono::hours(1);
    std::list<Thread> threads_;
    bool has_input_ = false, is_standby_armed_ = false;
    bool is_idle_thread_called_ = false, is_interrupted_ = false;
};

TEST(Leadership, NoJobOrInputWaitsWhileAllThreadsSleep) {
    constexpr uint64_t kRuns = 300;
    const uint64_t first = test::seed() * kRuns;
    std::map<std::string, int> seen;
    for (uint64_t run = first; run < first + kRuns; ++run) {
        Model model(run, 1 + run % 3, run % 2 == 0);
        for (int step = 0; step < 2000; ++step)
            ASSERT_NO_FATAL_FAILURE(model.step()) << "run " << run << ", step " << step;
        for (const auto& [what, count] : model.seen) seen[what] += count;
    }
    for (const char* what :
         {"deposed", "lingers", "polls", "has a helper", "the loop runs a job", "the loop shares"})
        EXPECT_GT(seen[what], 0) << what;
}

class IdleLoop : public testing::Test {
  protected:
    void SetUp() override {
        rules_.on_idle();
        rules_.loop().begin_round(kOfLoop);
        rules_.loop().end_round(false);
    }
    bool is_on_standby(const Leadership::Work& work) {
        rules_.decide(work, nullptr);
        return rules_.is_on_standby();
    }

    const Leadership::Time start_ = Leadership::Time() + std::chrono::hours(1);
    Leadership rules_{true, 1};
};

TEST_F(IdleLoop, SharesTheLeadWithAGuestAndAfterABlockingHandler) {
    EXPECT_FALSE(is_on_standby({}));
    EXPECT_TRUE(is_on_standby({.has_guests = true}));
    EXPECT_FALSE(is_on_standby({}));
    rules_.on_blocking_handler(start_);
    rules_.tick(start_ + Leadership::kSharingTime / 2, false);
    EXPECT_TRUE(is_on_standby({}));
    EXPECT_EQ(rules_.lanes_of_loop({}) & (kCommitLanes | lane_set(Lane::force)), 0U);
    rules_.tick(start_ + Leadership::kSharingTime, false);
    EXPECT_FALSE(is_on_standby({}));
}

TEST_F(IdleLoop, LosesTheLeadIfItLeavesInputUnread) {
    rules_.tick(start_, true);
    EXPECT_TRUE(rules_.decide({}, nullptr).loop);
    rules_.tick(start_ + Leadership::kTick, true);
    rules_.tick(start_ + LoopState::kPatience, true);
    EXPECT_TRUE(rules_.loop().leads());
    rules_.tick(start_ + LoopState::kPatience + Leadership::kTick, true);
    EXPECT_FALSE(rules_.loop().leads());
    EXPECT_TRUE(is_on_standby({}));
}

class BeforeASync : public testing::Test {
  protected:
    using Gathering = Leadership::Gathering;
    static constexpr Leadership::Work kOnlyForce{.ready = lane_set(Lane::force)};
    static constexpr Leadership::Work kOtherJobs{.ready = lane_set(Lane::force, Lane::callback)};

    void SetUp() override {
        ASSERT_TRUE(rules_.try_lead(seat_));
        sync_quickly(Leadership::kQuickSyncsMin);
    }
    void sync_quickly(int times) {
        for (int i = 0; i < times; ++i) rules_.on_sync(Leadership::kQuickSync / 2);
    }
    Gathering next(const Leadership::Work& work) { return rules_.gather(seat_, work, now_); }

    Leadership::Time now_ = Leadership::Time() + std::chrono::hours(1);
    Leadership::Seat seat_;
    Leadership rules_{true, 1};
};

TEST_F(BeforeASync, TheLeaderRunsOtherJobsAndReadsUntilNothingArrives) {
    EXPECT_EQ(next(kOtherJobs), Gathering::runs_other_jobs);
    EXPECT_EQ(next(kOnlyForce), Gathering::yields_and_reads);
    rules_.on_read(1, false);
    EXPECT_EQ(next(kOtherJobs), Gathering::runs_other_jobs);
    EXPECT_EQ(next(kOnlyForce), Gathering::yields_and_reads);
    rules_.on_read(0, false);
    EXPECT_EQ(next(kOnlyForce), Gathering::is_over);
    sync_quickly(1);
    EXPECT_EQ(next(kOnlyForce), Gathering::yields_and_reads);
}

TEST_F(BeforeASync, EndlessInputOrJobsDoNotPutItOff) {
    for (int i = 0; i < Leadership::kReadsBeforeSyncMax; ++i) {
        EXPECT_EQ(next(kOnlyForce), Gathering::yields_and_reads);
        rules_.on_read(1, false);
    }
    EXPECT_EQ(next(kOnlyForce), Gathering::is_over);
    EXPECT_EQ(next(kOtherJobs), Gathering::runs_other_jobs);
    now_ += Leadership::kGatheringMax;
    EXPECT_EQ(next(kOtherJobs), Gathering::is_over);
}

TEST_F(BeforeASync, TheLeaderStopsYieldingToWorkThatKeepsTheCore) {
    rules_.on_yield(Leadership::kQuickSync / 2);
    EXPECT_EQ(next(kOnlyForce), Gathering::yields_and_reads);
    rules_.on_read(1, false);
    rules_.on_yield(Leadership::kQuickSync * 2);
    EXPECT_EQ(next(kOnlyForce), Gathering::reads);
}

TEST_F(BeforeASync, OneSlowSyncMakesTheLeaderStepAsideForTheNextOnes) {
    EXPECT_TRUE(rules_.keeps_lead_for_sync(seat_, {}));
    rules_.on_sync(std::chrono::milliseconds(5));
    sync_quickly(Leadership::kQuickSyncsMin - 1);
    EXPECT_FALSE(rules_.keeps_lead_for_sync(seat_, {}));
    EXPECT_EQ(next(kOtherJobs), Gathering::is_over);
    sync_quickly(1);
    EXPECT_TRUE(rules_.keeps_lead_for_sync(seat_, {}));
}

TEST_F(BeforeASync, LateSyncsEndTheGatheringOnlyIfTheyAreTheRule) {
    sync_quickly(100);
    for (int i = 0; i < 100; ++i) {
        rules_.on_sync(Leadership::kQuickSync * 2);
        EXPECT_TRUE(rules_.keeps_lead_for_sync(seat_, {}));
        sync_quickly(1);
    }
    for (int i = 0; i <= Leadership::kQuickSyncsMin; ++i)
        rules_.on_sync(Leadership::kQuickSync * 2);
    EXPECT_FALSE(rules_.keeps_lead_for_sync(seat_, {}));
}

TEST_F(BeforeASync, NothingChangesBesideBlockingCallersOrHandlers) {
    EXPECT_FALSE(rules_.keeps_lead_for_sync(seat_, {.has_guests = true}));
    rules_.on_waiting_handler();
    EXPECT_FALSE(rules_.keeps_lead_for_sync(seat_, {}));
    EXPECT_EQ(next(kOtherJobs), Gathering::is_over);
}

}  // namespace
}  // namespace cinnabar

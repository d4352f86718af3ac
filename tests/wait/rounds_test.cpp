// A fault of the scheduler usually leaves work behind, so these tests then reach their time limit.
#include "wait/rounds.hpp"

#include <gtest/gtest.h>
#include <poll.h>
#include <sys/eventfd.h>

#include <algorithm>
#include <future>
#include <random>

#include "wait/blocking.hpp"

namespace cinnabar {
namespace {

// It calls a function for each batch of input.
class EventSource final : public Poller::Source {  // NOLINT(*-virtual-class-destructor): final.
  public:
    explicit EventSource(std::function<void()> on_input) : on_input_(std::move(on_input)) {}

    int descriptor() const { return event_.get(); }
    void send() const { ::eventfd_write(descriptor(), 1); }
    int flushes() const { return flushes_; }

  private:
    void on_ready(uint32_t /*events*/) override { poll(); }
    bool poll() override {
        eventfd_t count = 0;
        if (::eventfd_read(descriptor(), &count) != 0) return false;
        on_input_();
        return true;
    }
    void end_pause() override {}
    void check_pause() override {}
    void flush() override { ++flushes_; }

    const os::Descriptor event_{::eventfd(0, EFD_NONBLOCK)};
    const std::function<void()> on_input_;
    std::atomic<int> flushes_ = 0;
};

// The parameter is the most leaders.
class Scheduler : public testing::TestWithParam<size_t> {
  protected:
    static constexpr LaneSet kOfLoop = lane_set(Lane::callback, Lane::step);

    static void await(const std::function<bool()>& holds) {
        while (!holds()) std::this_thread::sleep_for(std::chrono::microseconds(200));
    }
    std::shared_ptr<EventSource> add_source(std::function<void()> on_input) {
        auto source = std::make_shared<EventSource>(std::move(on_input));
        EXPECT_TRUE(rounds_->poller().add(source->descriptor(), source));
        return source;
    }
    bool is_loop_called(int time_ms = 0) const {
        pollfd call = {.fd = rounds_->poller().loop_descriptor(), .events = POLLIN, .revents = 0};
        return ::poll(&call, 1, time_ms) == 1;
    }
    void run_loop_until_idle() const {
        while (rounds_->run_in_loop(kOfLoop) || is_loop_called()) std::this_thread::yield();
    }
    void TearDown() override { rounds_->close(); }

    std::promise<void> release_;
    const std::shared_future<void> released_ = release_.get_future();
    std::atomic<int> count_ = 0;
    const std::shared_ptr<Rounds> rounds_ =
        std::make_shared<Rounds>(Poller::open().value(), GetParam());
};
INSTANTIATE_TEST_SUITE_P(Leaders, Scheduler, testing::Values(1, 3));

TEST_P(Scheduler, RefusesAHandlerRatherThanGiveItTheLastThreads) {
    for (int posted = 0; posted < 1030; ++posted)
        rounds_->post(Lane::handler,
                      [this] { rounds_->may_block() ? released_.wait() : void(++count_); });
    await([&] { return count_ > 0; });
    rounds_->post(Lane::step, [this] { release_.set_value(); });
    rounds_->close();
    EXPECT_LT(count_, 1030);
}

TEST_P(Scheduler, TheLastJobOfALaneRunsThoughAllBeforeItAreBlocked) {
    for (const Lane lane : {Lane::step, Lane::completion, Lane::task}) {
        for (int posted = 0; posted < 50; ++posted)
            rounds_->post(lane, [this] { released_.wait(); });
        rounds_->post(lane, [this] {
            if (++count_ == 3) release_.set_value();
        });
    }
    rounds_->close();
    EXPECT_EQ(count_, 3);
}

TEST_P(Scheduler, AJobThatBlocksSilentlyStopsNeitherReadingNorWriting) {
    const auto source = add_source([this] { release_.set_value(); });
    rounds_->post(Lane::handler, [&] {
        rounds_->flush_later(source);
        released_.wait();
    });
    await([&] { return source->flushes() > 0; });
    source->send();
    rounds_->close();
    EXPECT_EQ(source->flushes(), 1);
}

// A busy machine can make any sync slow, so the tests of quick ones repeat until they see the
// effect.
class Syncs : public Scheduler {
  protected:
    void sync(const std::function<void()>& body) const {
        std::promise<void> done;
        rounds_->post(Lane::force, [&] {
            rounds_->run_sync(body);
            done.set_value();
        });
        done.get_future().wait();
    }
    bool leads() const { return rounds_->role() != RoundRole::none; }
};
INSTANTIATE_TEST_SUITE_P(Leaders, Syncs, testing::Values(1, 3));

TEST_P(Syncs, AQuickOneFollowsTheJobsOfInputThatArrivedAfterItWasPosted) {
    std::atomic<bool> has_run = false;
    const auto source = add_source([&] { rounds_->post(Lane::step, [&] { has_run = true; }); });
    for (bool has_followed = false; !has_followed; has_run = false) {
        for (int i = 0; i < Leadership::kQuickSyncsMin; ++i) sync([] {});
        rounds_->post(Lane::step, [&] {
            rounds_->post(Lane::force,
                          [&] { rounds_->run_sync([&] { has_followed = has_run && leads(); }); });
            source->send();
        });
        await([&] { return has_run.load(); });
        rounds_->await_quiet(kAllLanes);
    }
}

TEST_P(Syncs, AfterASlowOneTheLeaderStepsAsideAtOnce) {
    for (int i = 0; i < Leadership::kQuickSyncsMin; ++i) sync([] {});
    sync([] { std::this_thread::sleep_for(std::chrono::milliseconds(5)); });
    for (int i = 0; i < 3; ++i) sync([this] { EXPECT_FALSE(leads()); });
}

TEST_P(Syncs, OneThatStallsAfterQuickOnesDoesNotStopTheReading) {
    const auto source = add_source([this] { release_.set_value(); });
    for (bool has_stalled = false; !has_stalled;)
        sync([&] {
            if (!leads()) return;
            source->send();
            released_.wait();
            has_stalled = true;
        });
    rounds_->close();
}

TEST_P(Scheduler, AJobThatAnnouncesAWaitLeadsNoLonger) {
    rounds_->post(Lane::handler, [this] {
        announce_blocking();
        EXPECT_EQ(rounds_->role(), RoundRole::none);
    });
}

TEST_P(Scheduler, TheLoopRunsItsOwnLanesAndNoOthers) {
    const auto loop = std::this_thread::get_id();
    while (count_ < 20) {
        run_loop_until_idle();
        rounds_->post(Lane::handler, [loop] { EXPECT_NE(std::this_thread::get_id(), loop); });
        rounds_->post(Lane::callback, [this, loop] {
            if (std::this_thread::get_id() != loop) return;
            EXPECT_FALSE(rounds_->run_in_loop(kOfLoop));
            ++count_;
        });
        ASSERT_TRUE(is_loop_called(60'000));
    }
}

TEST_P(Scheduler, ThreadsTakeOverFromAStuckLoopAndCallItBack) {
    const auto source = add_source([this] { ++count_; });
    const std::vector<std::function<void()>> causes = {
        [&] { source->send(); }, [&] { rounds_->flush_later(source); },
        [&] { rounds_->post(Lane::step, [this] { ++count_; }); }};
    for (const auto& cause_work : causes) {
        const int before = count_ + source->flushes();
        run_loop_until_idle();
        std::this_thread::sleep_for(std::chrono::milliseconds(20));  // The ticks end.
        cause_work();
        await([&] { return count_ + source->flushes() > before; });
        EXPECT_TRUE(is_loop_called(60'000));
    }
}

TEST_P(Scheduler, ThreadsTakeOverFromALoopThatIsStuckInItsFirstRound) {
    std::this_thread::sleep_for(std::chrono::milliseconds(20));  // The ticks end.
    rounds_->run_in_loop(kOfLoop);
    rounds_->post(Lane::callback, [this] {
        rounds_->post(Lane::step, [this] { release_.set_value(); });
        released_.wait();
        ++count_;
    });
    while (count_ == 0) rounds_->run_in_loop(kOfLoop);
    rounds_->close();
    EXPECT_EQ(count_, 1);
}

// The loop never calls again, and it is deposed at the earliest when it has left input unread.
TEST_P(Scheduler, TheThreadsReadForAGuestWhileTheLoopStillLeads) {
    const auto source = add_source([this] { ++count_; });
    for (bool has_led = false; !has_led;) {
        run_loop_until_idle();
        const int before = count_;
        const Guest guest = rounds_->admit_guest();
        source->send();
        await([&] { return count_ > before; });
        has_led = rounds_->role() == RoundRole::loop;
    }
}

TEST(Poller, AnInterruptionEndsOneWait) {
    const std::unique_ptr<Poller> poller = Poller::open().value();
    poller->interrupt();
    const Poller::Input input = poller->read(poller->wait(std::chrono::minutes(1)));
    EXPECT_TRUE(input.has_interruption);
    EXPECT_EQ(input.sources, 0);
    EXPECT_FALSE(poller->has_input());
}

TEST_P(Scheduler, ALoopThatAnnouncesAWaitLeavesAllItsNodes) {
    const auto other = Rounds::with_poller().value();
    Rounds::with_poller().value()->run_in_loop(kOfLoop);
    other->run_in_loop(kOfLoop);
    run_loop_until_idle();
    announce_blocking();
    EXPECT_EQ(rounds_->role(), RoundRole::none);
    EXPECT_EQ(other->role(), RoundRole::none);
}

TEST_P(Scheduler, ALoopThatCannotLeadIsNotCalledForEver) {
    run_loop_until_idle();
    announce_blocking();
    ASSERT_TRUE(is_loop_called(60'000));
    rounds_->dismiss_loop();
    EXPECT_FALSE(rounds_->run_in_loop(kOfLoop));
    EXPECT_FALSE(is_loop_called());
}

// Each source sends to itself, so one lost wake-up stops its chain.
TEST_P(Scheduler, NoWorkIsLostWhileTheLeadChanges) {
    constexpr int kSources = 6, kHops = 1500;
    const auto seed = static_cast<unsigned>(GetParam());
    SCOPED_TRACE("seed " + std::to_string(seed));
    struct Chain {
        std::shared_ptr<EventSource> source;
        std::atomic<int> hops = 0;
    };
    std::array<Chain, kSources> chains;
    const auto hop = [&](Chain& chain) {
        const int number = ++chain.hops;
        if (number % 37 == 0) announce_blocking();
        if (number % 301 == 0) std::this_thread::sleep_for(std::chrono::milliseconds(3));
        rounds_->flush_later(chain.source);
        if (number < kHops) chain.source->send();
    };
    for (Chain& chain : chains) {
        chain.source = add_source([&] {
            rounds_->post(static_cast<Lane>(static_cast<size_t>(chain.hops / 50) % kLaneCount),
                          [&] { hop(chain); });
        });
        rounds_->run_soon([&] { hop(chain); });
    }
    std::minstd_rand draw(seed);
    const auto is_over = [&](const Chain& chain) { return chain.source->flushes() >= kHops; };
    while (std::ranges::none_of(chains, is_over)) {
        for (auto calls = draw() % 200; calls > 0; --calls) rounds_->run_in_loop(kOfLoop);
        if (draw() % 2 == 0) announce_blocking();
        std::this_thread::sleep_for(std::chrono::milliseconds(draw() % 15));
    }
    await([&] { return std::ranges::all_of(chains, is_over); });
    rounds_->close();
    for (const Chain& chain : chains) EXPECT_EQ(chain.hops, kHops);
}

}  // namespace
}  // namespace cinnabar

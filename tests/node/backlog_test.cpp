// The policy for overload, in front of simulated servers.
#include "node/remote/backlog.hpp"

#include <gtest/gtest.h>

#include <list>
#include <map>
#include <queue>
#include <random>
#include <utility>

#include "seed.hpp"

namespace cinnabar::node {
namespace {

// All times are in milliseconds.
constexpr int kPatience = 1000;

struct Server {
    const char* name = "";
    size_t workers = 1;
    bool shares_them = false;  // All calls advance at once, as threads do on processors.
    bool finishes_dead_calls = false;
    int calls = 1;         // A transaction makes so many, and each joins the end of the queue.
    bool forgets = false;  // The calls leave nothing behind, so each enters on its own.
    double barging = 0;    // This share of the arrivals goes to the front, as at an unfair mutex.
    double work = 20;
    bool is_exponential = false;
    int deadline = kPatience;    // If it is later, the callers give up by themselves.
    bool states_timeout = true;  // The node knows in advance when they do.
    bool is_lock = false;        // The node sees which transactions have passed the queue.
    bool is_steady = false;      // The arrivals leave no gaps in which the queue could catch up.

    double capacity() const { return 1000.0 * static_cast<double>(workers) / work; }
};

class Simulation {
  public:
    explicit Simulation(const Server& simulated, uint64_t trial = 0)
        : server(simulated), random_(test::seed() + (trial << 32)) {}

    // Offers so many transactions a second, and returns the commits a second.
    double run(double rate, double seconds) {
        const uint64_t before = commits;
        for (int step = 0; step < 1000 * seconds; ++step) {
            if (rate > 0) arrive(arrivals_of_step(rate / 1000));
            ++now_;
            give_up();
            if (!is_stalled) serve();
        }
        return static_cast<double>(commits - before) / seconds;
    }
    void stall(double rate, int seconds) {
        is_stalled = true;
        run(rate, seconds);
        is_stalled = false;
    }
    void arrive(int count) {
        for (; count > 0; --count) {
            const auto ticket =
                backlog.try_enter(time(), std::chrono::milliseconds(server.deadline),
                                  std::chrono::milliseconds(server.states_timeout ? kPatience : 0));
            refusals += !ticket;
            if (!ticket) continue;
            // A thread can barge only at the moment of a release.
            const bool barges = !is_stalled && !queue_.empty() &&
                                std::bernoulli_distribution(server.barging)(random_);
            queue_.insert(barges ? std::next(queue_.begin()) : queue_.end(),
                          {*ticket, now_, server.calls, work_of_call(),
                           static_cast<uint32_t>(queue_.size())});
        }
    }
    Backlog::Time time() const { return Backlog::Time() + std::chrono::milliseconds(now_); }

    Server server;
    Backlog backlog;
    bool is_stalled = false;
    uint64_t commits = 0, refusals = 0, misses = 0;

  private:
    struct Transaction {
        Backlog::Ticket ticket;
        int arrived, calls_left;
        double work_left;
        uint32_t writers;  // They waited when it arrived.
    };

    int arrivals_of_step(double mean) {
        if (!server.is_steady) return std::poisson_distribution<int>(mean)(random_);
        const double before = std::exchange(offered_, offered_ + mean);
        return static_cast<int>(offered_) - static_cast<int>(before);
    }
    double work_of_call() {
        const double mean = server.work / server.calls;
        return server.is_exponential ? std::exponential_distribution(1 / mean)(random_) : mean;
    }
    bool is_dead(const Transaction& one) const { return now_ - one.arrived >= kPatience; }
    void end(const Transaction& one) {
        ++(is_dead(one) ? misses : commits);
        if (!is_dead(one)) return backlog.finish(one.ticket, time());
        backlog.miss(one.ticket, time() + std::chrono::milliseconds(time_left(one)), time());
    }
    int time_left(const Transaction& one) const { return one.arrived + kPatience - now_; }
    void enter_again(Transaction& one) {
        backlog.finish(one.ticket, time());
        const std::chrono::milliseconds left(time_left(one));
        one.ticket = backlog.enter_again(time(), left, one.ticket.passes_after(time()));
    }
    void give_up() {
        if (server.finishes_dead_calls) return;
        queue_.remove_if([&](const Transaction& one) { return is_dead(one) && (end(one), true); });
    }
    void serve() {
        const size_t served =
            server.shares_them ? queue_.size() : std::min(server.workers, queue_.size());
        const double work = std::min(1.0, double(server.workers) / double(served));
        auto next = queue_.begin();
        for (size_t count = 0; count < served; ++count) {
            const auto one = next++;
            if (server.is_lock) one->ticket.lock_queue = one->writers;
            one->ticket.lock_requested = one->ticket.arrived;
            if ((one->work_left -= work) > 1e-9) continue;
            if (--one->calls_left > 0 && !is_dead(*one)) {
                if (server.forgets) enter_again(*one);
                one->work_left = work_of_call();
                queue_.push_back(*one);
            } else {
                end(*one);
            }
            queue_.erase(one);
        }
    }

    std::mt19937_64 random_;
    int now_ = 3'600'000;
    double offered_ = 0;
    std::list<Transaction> queue_;
};

class Overload : public testing::TestWithParam<Server> {};
INSTANTIATE_TEST_SUITE_P(
    Node, Overload,
    testing::Values(Server{.name = "semaphore"}, Server{.name = "lock", .is_lock = true},
                    Server{.name = "tight", .work = 100},
                    Server{.name = "varying", .is_exponential = true},
                    Server{.name = "mutex", .finishes_dead_calls = true},
                    Server{.name = "three_calls", .calls = 3, .work = 21},
                    Server{.name = "three_reads", .calls = 3, .forgets = true, .work = 21},
                    Server{.name = "ten_reads", .calls = 10, .forgets = true},
                    Server{.name = "unfair_mutex", .finishes_dead_calls = true, .barging = 0.03},
                    Server{.name = "pool", .workers = 8, .work = 100},
                    Server{.name = "processors", .workers = 2, .shares_them = true},
                    Server{.name = "call_timeouts", .deadline = 60'000}),
    [](const auto& one) { return one.param.name; });

TEST_P(Overload, KeepsMostOfTheCapacityAndEndsWithTheLoad) {
    const double capacity = GetParam().capacity();
    for (const double load : {2, 5}) {
        Simulation simulation(GetParam());
        // After a sudden jump, threads that share processors may all miss, like a stuck queue.
        if (GetParam().shares_them) simulation.run(1.5 * capacity, 1);
        simulation.run(load * capacity, 10);
        EXPECT_GE(simulation.run(load * capacity, 60), 0.8 * capacity) << load;
        simulation.run(0.3 * capacity, 10);
        const uint64_t refusals = simulation.refusals;
        simulation.run(0.3 * capacity, 10);
        EXPECT_EQ(simulation.refusals, refusals) << load;
    }
}

// Retries multiply the load while nothing finishes.
TEST_P(Overload, AQueueThatIsStuckIsNoOverloadAtAnyLoad) {
    const double capacity = GetParam().capacity();
    Simulation simulation(GetParam());
    simulation.run(0.2 * capacity, 30);
    simulation.stall(0.2 * capacity, 10);
    simulation.stall(5 * capacity, 10);
    EXPECT_EQ(simulation.refusals, 0U);
}

TEST_P(Overload, NothingIsRefusedWhileDeadlinesAreMet) {
    const double capacity = GetParam().capacity();
    Simulation simulation(GetParam());
    simulation.run(0.6 * capacity, 30);
    for (int burst = 0; burst < 10; ++burst) {
        simulation.run(0, 1);
        simulation.arrive(static_cast<int>(0.9 * capacity));
    }
    EXPECT_GT(simulation.commits, 20 * capacity);
    EXPECT_EQ(simulation.refusals, 0U);
}

// The first transactions all finish at once, and later than any of the overload.
TEST(Backlog, AnEarlierLeapOfTheStaysDoesNotHideAnOverload) {
    Simulation simulation({.workers = 10, .work = 100});
    simulation.arrive(10);
    simulation.is_stalled = true;
    simulation.run(0, 0.85);
    simulation.is_stalled = false;
    simulation.run(0, 0.2);
    simulation.run(500, 10);
    EXPECT_GE(simulation.run(500, 10), 0.8 * simulation.server.capacity());
}

// The slow transactions of the burst are about to be forgotten when the overload's misses begin.
TEST(Backlog, AnEarlierBurstDoesNotHideAnOverloadOfAnUnfairMutex) {
    for (int interval = 2000; interval < 4500; interval += 50) {
        Simulation simulation({.finishes_dead_calls = true, .barging = 0.05, .is_steady = true});
        simulation.arrive(48);
        simulation.run(0, interval / 1000.0);
        simulation.run(100, 3.5);
        EXPECT_GT(simulation.refusals, 0U) << interval;
    }
}

// Each lucky transaction interrupts the ascent of the newest stays. The policy still misses about
// one such overload in a hundred.
TEST(Backlog, LuckyTransactionsRarelyHideAnOverloadOfSeveralCalls) {
    const Server server{
        .calls = 3, .forgets = true, .barging = 0.03, .work = 21, .is_steady = true};
    int limited = 0;
    for (uint64_t trial = 0; trial < 10; ++trial) {
        Simulation simulation(server, trial);
        simulation.run(2 * server.capacity(), 5);
        limited += simulation.run(2 * server.capacity(), 5) >= 0.8 * server.capacity();
    }
    EXPECT_GE(limited, 7);
}

TEST(Backlog, AHungJobDoesNotEndTheSparingOfTheOthers) {
    constexpr std::chrono::milliseconds kTimeOfJobs{3 * kPatience};
    Simulation simulation({.is_steady = true});
    simulation.run(100, 10);
    const auto hung = simulation.backlog.try_enter(simulation.time(), kTimeOfJobs).value();
    simulation.run(100, 3);
    simulation.backlog.miss(hung, hung.deadline(), simulation.time());
    const uint64_t refusals = simulation.refusals;
    for (int count = 0; count < 100; ++count)
        ASSERT_TRUE(simulation.backlog.try_enter(simulation.time(), kTimeOfJobs)) << count;
    simulation.run(100, 1);
    EXPECT_GT(simulation.refusals, refusals);
}

TEST(Backlog, TheTimeOfAMissIsItsDeadlineHoweverManyPassesItHasMade) {
    constexpr std::chrono::milliseconds kDeadline{kPatience};
    Simulation simulation({.is_steady = true});
    simulation.run(100, 10);
    const auto last_pass =
        simulation.backlog.enter_again(simulation.time(), kDeadline, {3, simulation.time()});
    simulation.backlog.miss(last_pass, last_pass.deadline(), last_pass.deadline());
    for (int count = 0; count < 100; ++count)
        ASSERT_TRUE(simulation.backlog.try_enter(simulation.time(), 2 * kDeadline)) << count;
}

// A session works for two seconds between its passes, and then has as much time as the others.
TEST(Backlog, TheTimeBetweenPassesIsNoPartOfTheTimeOfAMiss) {
    constexpr std::chrono::milliseconds kDeadline{kPatience};
    Simulation simulation({.is_steady = true});
    const auto first = simulation.backlog.try_enter(simulation.time(), 3 * kDeadline).value();
    simulation.backlog.finish(first, simulation.time());
    const Backlog::Passes earlier = first.passes_after(simulation.time());
    simulation.run(0, 1);
    simulation.run(100, 1);
    const auto second = simulation.backlog.enter_again(simulation.time(), kDeadline, earlier);
    simulation.run(100, 1);
    simulation.backlog.miss(second, second.deadline(), simulation.time());
    simulation.run(100, 2);
    EXPECT_GT(simulation.refusals, 0U);
    for (int count = 0; count < 100; ++count)
        ASSERT_TRUE(simulation.backlog.try_enter(simulation.time(), 2 * kDeadline)) << count;
}

TEST(Backlog, AJobIsStillSparedInALatePass) {
    constexpr std::chrono::milliseconds kTimeOfJobs{3 * kPatience}, kLeft{kPatience};
    Simulation simulation({.is_steady = true});
    simulation.run(100, 10);
    const auto first = simulation.backlog.try_enter(simulation.time(), kTimeOfJobs).value();
    simulation.backlog.finish(first, simulation.time());
    simulation.run(100, 2);
    const uint64_t length = simulation.backlog.queue_length();
    simulation.backlog.enter_again(simulation.time(), kLeft, first.passes);
    EXPECT_EQ(simulation.backlog.queue_length(), length);
}

// Refusals would hit the patient callers among them too.
TEST(Backlog, CallersThatGiveUpWellBeforeTheirStatedTimeAreNoOverload) {
    for (const int deadline : {3 * kPatience / 2, 60 * kPatience}) {
        Simulation simulation({.deadline = deadline, .states_timeout = false});
        simulation.run(100, 10);
        EXPECT_GT(simulation.misses, 500U);
        EXPECT_EQ(simulation.refusals, 0U) << deadline;
    }
}

TEST(Backlog, FollowsACapacityThatFalls) {
    Simulation simulation({});
    simulation.run(100, 10);
    simulation.server.work = 200;
    simulation.run(100, 5);
    EXPECT_GE(simulation.run(100, 30), 0.7 * simulation.server.capacity());
}

// No transaction finishes late, because the queue is too long from the start.
TEST(Backlog, AnOverloadThatBeginsDuringAPauseIsRecognised) {
    for (const Server& server :
         {Server{.name = "lock", .is_lock = true, .is_steady = true},
          Server{.name = "tight lock", .work = 100, .is_lock = true, .is_steady = true},
          Server{.name = "timeouts", .deadline = 60'000, .is_lock = true, .is_steady = true},
          Server{.name = "random arrivals at a lock", .is_lock = true},
          Server{.name = "mutex", .finishes_dead_calls = true}})
        for (const int load : {2, 5, 20}) {
            Simulation simulation(server);
            const double capacity = server.capacity();
            simulation.run(0.3 * capacity, 10);
            simulation.stall(load * capacity, 2);
            // Even after the refusals have begun, a mutex works off the dead calls before them.
            simulation.run(load * capacity, 10 + 6 * load);
            EXPECT_GE(simulation.run(load * capacity, 30), 0.7 * capacity)
                << server.name << ", " << load;
        }
}

TEST(Backlog, HoldersOfALockThatWaitForAFailedServiceAreNoOverload) {
    for (const int arrivals_before : {0, 1}) {
        Simulation simulation({.is_lock = true, .is_steady = true});
        simulation.arrive(arrivals_before);
        simulation.run(0, 1);
        simulation.server.work = 60'000;
        simulation.run(45, 30);
        EXPECT_GT(simulation.misses, 1000U);
        EXPECT_EQ(simulation.refusals, 0U);
    }
}

TEST(Backlog, DeadCallsThatFallFurtherBehindAreAnOverload) {
    for (const auto& [load, seconds_before] : {std::pair(3.0, 0), std::pair(1.2, 10)}) {
        Simulation simulation({.finishes_dead_calls = true, .is_steady = true});
        const double capacity = simulation.server.capacity();
        simulation.run(0.3 * capacity, seconds_before);
        simulation.stall(load * capacity, 2);
        simulation.run(load * capacity, 40);
        EXPECT_GE(simulation.run(load * capacity, 30), 0.8 * capacity) << load;
    }
}

TEST(Backlog, AHandlerThatHangsDoesNotKeepANewNodeClosed) {
    Simulation simulation({.finishes_dead_calls = true});
    ASSERT_TRUE(simulation.backlog.try_enter({}, std::chrono::hours(2)));
    simulation.stall(150, 2);
    simulation.run(150, 40);
    EXPECT_GE(simulation.run(150, 30), 0.8 * simulation.server.capacity());
}

// A node that was stopped reads many calls, and their aborts right after them. Those fill its limit
// of handlers. From then on calls enter only as fast as others leave, and are all equally late.
TEST(Backlog, DeadCallsThatFillAllHandlersAreAnOverload) {
    constexpr std::chrono::milliseconds kWork{20}, kDeadline{kPatience};
    constexpr size_t kHandlers = 768;
    Backlog backlog;
    Backlog::Time now = Backlog::Time() + std::chrono::hours(1);
    backlog.finish(backlog.try_enter(now - kWork, kDeadline).value(), now);
    std::queue<std::pair<Backlog::Ticket, Backlog::Time>> calls;
    while (calls.size() < kHandlers) calls.emplace(backlog.try_enter(now, kDeadline).value(), now);
    for (size_t served = 0; served < 2 * kHandlers; ++served) {
        now += kWork;
        backlog.miss(calls.front().first, calls.front().second, now);
        calls.pop();
        const auto ticket = backlog.try_enter(now, kDeadline);
        if (!ticket) return;
        calls.emplace(*ticket, now + kDeadline);
    }
    FAIL() << "nothing was refused";
}

TEST(Backlog, AQueueThatIsStuckFromTheStartIsNoOverload) {
    Simulation simulation({});
    simulation.stall(500, 30);
    EXPECT_GT(simulation.misses, 10'000U);
    EXPECT_EQ(simulation.refusals, 0U);
}

// Calls that end at given times, whatever else is in the node.
class ParallelServer {
  public:
    // Advances by a millisecond. A paused node ends nothing.
    void step(bool is_paused = false) {
        now_ += std::chrono::milliseconds(1);
        for (; !is_paused && !ends_.empty() && ends_.begin()->first <= now_;
             ends_.erase(ends_.begin())) {
            const Backlog::Ticket& ticket = ends_.begin()->second;
            if (now_ >= ticket.deadline())
                backlog_.miss(ticket, ticket.deadline(), now_);
            else
                backlog_.finish(ticket, now_);
        }
    }
    bool try_enter_job(int stay) {
        const auto ticket = backlog_.try_enter(now_, 10 * kDeadline);
        if (ticket) ends_.emplace(now_ + std::chrono::milliseconds(stay), *ticket);
        return ticket.has_value();
    }
    bool try_enter(int stay, uint32_t lock_queue = 0, int before_lock = 0) {
        auto ticket = backlog_.try_enter(now_, kDeadline);
        if (!ticket) return false;
        ticket->lock_queue = lock_queue;
        ticket->lock_requested = now_ + std::chrono::milliseconds(before_lock);
        ends_.emplace(now_ + std::chrono::milliseconds(stay), *ticket);
        return true;
    }

  private:
    static constexpr std::chrono::milliseconds kDeadline{kPatience};

    Backlog backlog_;
    Backlog::Time now_ = Backlog::Time() + std::chrono::hours(1);
    std::multimap<Backlog::Time, Backlog::Ticket> ends_;
};

// One of two shards behind the handler fails, and its calls are retried ten times. Later the
// process has a long pause.
TEST(Backlog, AnOutageBehindTheHandlerIsNoOverload) {
    // The handler stops at the deadline, or at a later timeout of its own.
    for (const int failing_stay : {kPatience, 5 * kPatience})
        for (const uint32_t lock_queue : {0U, 200U}) {
            ParallelServer server;
            for (int now = 0; now < 60'000; ++now) {
                const bool is_paused = now >= 40'000 && now < 50'000;
                server.step(is_paused);
                if (is_paused || now % 5 != 0) continue;
                const bool is_healthy = now % 50 == 0;
                if (!is_healthy && now < 5000) continue;
                ASSERT_TRUE(is_healthy ? server.try_enter(200)
                                       : server.try_enter(failing_stay, lock_queue))
                    << failing_stay << " ms, at " << now;
            }
        }
}

// Most of the work precedes the lock, so the retries do not exceed what that lock can serve.
TEST(Backlog, HoldersOfABriefLockThatWaitForAStalledDiskAreNoOverload) {
    ParallelServer server;
    for (int now = 0; now < 20'000; ++now) {
        server.step();
        const bool is_stalled = now >= 5000;
        if (now % (is_stalled ? 10 : 100) != 0) continue;
        ASSERT_TRUE(is_stalled ? server.try_enter(kPatience, 100, 98) : server.try_enter(100))
            << now;
    }
}

// Each key has a short queue, although the handler has many open transactions.
TEST(Backlog, HoldersOfManyLocksThatWaitForAFailedServiceAreNoOverload) {
    ParallelServer server;
    for (int now = 0; now < 20'000; ++now) {
        server.step();
        const bool is_down = now >= 5000;
        if (now % (is_down ? 5 : 40) != 0) continue;
        ASSERT_TRUE(is_down ? server.try_enter(kPatience, 4) : server.try_enter(100)) << now;
    }
}

TEST(Backlog, AServiceThatBecomesEverSlowerIsNoOverload) {
    ParallelServer server;
    for (int now = 0; now < 30'000; ++now) {
        server.step();
        if (now % 40 != 0) continue;
        ASSERT_TRUE(server.try_enter(now < 5000 ? 100 : kPatience + (now - 5000) / 2)) << now;
    }
}

TEST(Backlog, AnOutageOfAServiceThatIsAlwaysSlowIsNoOverload) {
    ParallelServer server;
    for (int now = 0; now < 10'000; ++now) {
        server.step();
        if (now % 10 != 0) continue;
        ASSERT_TRUE(server.try_enter(now < 5000 ? 600 : kPatience)) << now;
    }
}

// The service behind seven in eight transactions fails at 5 s. One of the others is slow, before
// the first miss or after it.
TEST(Backlog, ASlowTransactionDoesNotMakeAnOutageAnOverload) {
    for (const int slow_at : {3000, 5000, 5400, 9000})
        for (const uint32_t lock_queue : {0U, 1U, 20U}) {
            // A long queue for a lock right before the misses is a sign of overload.
            if (lock_queue > 1 && slow_at < 9000) continue;
            ParallelServer server;
            for (int now = 0; now < 20'000; ++now) {
                server.step();
                if (now == slow_at) server.try_enter(700, lock_queue);
                if (now % 25 != 0) continue;
                const bool fails = now >= 5000 && now % 200 != 0;
                ASSERT_TRUE(server.try_enter(fails ? kPatience : 50))
                    << slow_at << ", " << lock_queue << ", at " << now;
            }
        }
}

// The service behind seven in eight transactions fails at 5 s. From 9 s on, the others become
// slower step by step.
TEST(Backlog, HealthyTransactionsThatSlowDownDuringAnOutageAreNoOverload) {
    ParallelServer server;
    for (int now = 0; now < 20'000; ++now) {
        server.step();
        if (now % 25 != 0) continue;
        const bool fails = now >= 5000 && now % 200 != 0;
        const int healthy_stay = std::clamp((now - 9000) / 2, 50, 900);
        ASSERT_TRUE(server.try_enter(fails ? kPatience : healthy_stay)) << now;
    }
}

TEST(Backlog, AServiceThatSlowsDownAndFailsDoesNotShutOutHealthyTransactions) {
    ParallelServer server;
    for (int now = 0; now < 20'000; ++now) {
        server.step();
        if (now % 25 != 0) continue;
        const int stay = now % 200 == 0 ? 50 : std::clamp((now - 5000) / 2, 50, kPatience);
        ASSERT_TRUE(server.try_enter(stay)) << now;
    }
}

// From 5 s on, about one transaction in seven is still in time.
TEST(Backlog, AServiceThatTurnsSlowIsNoOverload) {
    // A blocking handler goes on after its deadline.
    for (const int stay_max : {kPatience, 2 * kPatience}) {
        std::mt19937_64 random(test::seed());
        std::uniform_int_distribution<int> slow(900, 1600);
        ParallelServer server;
        for (int now = 0; now < 30'000; ++now) {
            server.step();
            if (now % 25 != 0) continue;
            ASSERT_TRUE(server.try_enter(now < 5000 ? 50 : std::min(slow(random), stay_max)))
                << stay_max << ", at " << now;
        }
    }
}

// The tail reaches the deadline in small steps, but the transactions between them are quick.
TEST(Backlog, ALongTailBeforeAnOutageIsNoOverload) {
    ParallelServer server;
    for (int now = 0; now < 10'000; ++now) {
        server.step();
        if (now % 25 != 0) continue;
        const int stay = now >= 5000 ? kPatience : now % 200 == 0 ? 50 + now / 6 : 50;
        ASSERT_TRUE(server.try_enter(stay)) << now;
    }
}

// A report holds a lock twice, and only the first queue gets it in time.
TEST(Backlog, ALockThatIsStuckAfterALongQueueIsNoOverload) {
    for (const bool has_other_keys : {false, true}) {
        ParallelServer server;
        for (int now = 0; now < 10'000; ++now) {
            server.step();
            if (now == 4000) server.try_enter(700, 10);
            // Quick ones beside it would overtake it, and it would not count.
            if (now % 25 != 0 || (now >= 4000 && now < 4700)) continue;
            const bool is_stuck = now >= 5000 && !(has_other_keys && now % 200 == 0);
            ASSERT_TRUE(server.try_enter(is_stuck ? kPatience : 50)) << now;
        }
    }
}

// The holders of a lock wait for a failed service. An earlier outlier had not waited for a lock.
TEST(Backlog, AnOutlierBeforeAnOutageBehindALockIsNoOverload) {
    ParallelServer server;
    for (int now = 0; now < 10'000; ++now) {
        server.step();
        if (now == 4000) server.try_enter(700);
        // Quick ones beside it would overtake it, and it would not count.
        if (now % 25 != 0 || (now >= 4000 && now < 4700)) continue;
        ASSERT_TRUE(now >= 5000 ? server.try_enter(kPatience, 10) : server.try_enter(20)) << now;
    }
}

// The service slows down as steadily as a queue grows, and then fails or stays too slow for most.
TEST(Backlog, RefusalsThatDoNotHelpEnd) {
    for (const int stay_of_lucky : {50, 950, kPatience})
        for (const int stay_of_job : {0, 2000, 9000}) {
            ParallelServer server;
            int last_refusal = 0, admitted = 0;
            for (int now = 0; now < 30'000; ++now) {
                server.step();
                if (stay_of_job > 0 && now >= 5000 && now % 400 == 0)
                    server.try_enter_job(stay_of_job);
                if (now % 25 != 0) continue;
                const bool is_lucky = now >= 7000 && admitted % 8 == 7;
                if (server.try_enter(is_lucky ? stay_of_lucky
                                              : std::clamp(now - 4000, 50, kPatience)))
                    ++admitted;
                else
                    last_refusal = now;
            }
            EXPECT_GT(last_refusal, 0) << stay_of_lucky << ", " << stay_of_job;
            EXPECT_LT(last_refusal, 13'000) << stay_of_lucky << ", " << stay_of_job;
        }
}

// The cache hits begin with the refusals, and so too late to prevent them.
TEST(Backlog, RefusalsEndSoonerIfOnlyCacheHitsFinish) {
    // A blocking handler goes on after its deadline.
    for (const int stay_max : {kPatience, 3 * kPatience}) {
        ParallelServer server;
        int first_refusal = 0, last_refusal = 0;
        for (int now = 0; now < 15'000; ++now) {
            server.step();
            if (now % 25 != 0) continue;
            const bool is_hit = first_refusal > 0 && now % 125 == 0;
            if (server.try_enter(is_hit ? 3 : std::clamp((now - 1000) * 2 / 5, 20, stay_max)))
                continue;
            if (first_refusal == 0) first_refusal = now;
            last_refusal = now;
        }
        EXPECT_GT(first_refusal, 0) << stay_max;
        EXPECT_LT(last_refusal - first_refusal, 2 * kPatience) << stay_max;
    }
}

// Ten accepted transactions miss, as they do when the limit has been too generous for a moment.
TEST(Backlog, AShortRelapseEndsOnlyALimitThatIsBypassedAndUnconfirmed) {
    enum class Sign : uint8_t { kNone, kSlowFinish, kLongLockQueue };
    for (const Sign sign : {Sign::kNone, Sign::kSlowFinish, Sign::kLongLockQueue})
        for (const bool is_bypassed : {false, true}) {
            ParallelServer server;
            const auto wait = [&](int time) {
                for (; time > 0; --time) server.step();
            };
            for (int stay = 50; server.try_enter(std::min(stay, kPatience)); stay += 10) {
                ASSERT_LT(stay, 10 * kPatience) << "nothing was refused";
                wait(25);
            }
            wait(kPatience);
            for (int count = 0; sign == Sign::kSlowFinish && count < 12; ++count)
                ASSERT_TRUE(server.try_enter(kPatience / 2));
            wait(kPatience / 2);
            for (int count = 0; count < 10; ++count)
                ASSERT_TRUE(server.try_enter(kPatience, sign == Sign::kLongLockQueue ? 20 : 0));
            wait(kPatience / 2);
            ASSERT_TRUE(!is_bypassed || server.try_enter(3));
            wait(kPatience / 2);
            int accepted = 0;
            while (accepted < 1000 && server.try_enter(kPatience)) ++accepted;
            EXPECT_EQ(accepted == 1000, is_bypassed && sign == Sign::kNone)
                << static_cast<int>(sign) << ", " << is_bypassed;
        }
}

// The first accepted transactions miss behind the dead calls, unless they are lucky.
TEST(Backlog, LuckyTransactionsDoNotEndTheLimitOfAnUnfairMutex) {
    const Server server{.finishes_dead_calls = true, .barging = 0.03, .is_exponential = true};
    constexpr uint64_t kTrials = 20;
    double commits = 0;
    for (uint64_t trial = 0; trial < kTrials; ++trial) {
        Simulation simulation(server, trial);
        simulation.run(0.3 * server.capacity(), 3);
        commits += simulation.run(5 * server.capacity(), 50);
    }
    EXPECT_GE(commits / kTrials, 0.65 * server.capacity());
}

// The jobs go on finishing, ever more slowly, and the service recovers at 15 s.
TEST(Backlog, SlowJobsDoNotProlongRefusalsThatDoNotHelp) {
    const auto last_refusal = [](int stay_max, bool has_jobs) {
        ParallelServer server;
        int last = 0;
        for (int now = 0; now < 20'000; ++now) {
            server.step();
            const int stay = now < 15'000 ? std::clamp((now - 2000) / 2, 50, 6000) : 50;
            if (has_jobs && now % 700 == 0) server.try_enter_job(stay);
            if (now % 25 == 0 && !server.try_enter(std::min(stay, stay_max))) last = now;
        }
        return last;
    };
    // A blocking handler goes on after its deadline.
    for (const int stay_max : {kPatience, 6 * kPatience})
        EXPECT_LT(last_refusal(stay_max, true), last_refusal(stay_max, false) + kPatience)
            << stay_max;
}

TEST(Backlog, ATransactionWithFarMoreTimeThanTheMissesIsNotRefused) {
    ParallelServer server;
    int refusals = 0;
    for (int now = 0; now < 10'000; ++now) {
        server.step();
        const int stay = std::clamp(now - 4000, 50, kPatience);
        if (now % 25 == 0) refusals += !server.try_enter(stay);
        ASSERT_TRUE(now % 200 != 0 || server.try_enter_job(stay)) << now;
    }
    EXPECT_GT(refusals, 0);
}

// The hot key serves 50 a second of the 250 that arrive.
TEST(Backlog, AHotKeyIsLimitedOnlyIfNoTransactionOnOtherKeysWouldBeRefused) {
    for (const bool has_other_keys : {false, true}) {
        ParallelServer server;
        int refusals = 0;
        for (int now = 0; now < 5000; ++now) {
            server.step();
            const auto writers = static_cast<uint32_t>(std::min(now / 5, 250));
            if (now % 4 == 0)
                refusals += !server.try_enter(std::min(20 + 4 * now, kPatience), writers);
            if (has_other_keys && now % 40 == 0) refusals += !server.try_enter(1);
        }
        EXPECT_EQ(refusals == 0, has_other_keys);
    }
}

TEST(Backlog, AQueueThatIsStuckIsNoOverload) {
    Simulation simulation({});
    simulation.run(20, 5);
    simulation.is_stalled = true;
    simulation.run(20, 10);
    EXPECT_GT(simulation.misses, 100U);
    EXPECT_EQ(simulation.refusals, 0U);
}

TEST(Backlog, AQueueThatMovesAgainAndCatchesUpIsNoOverload) {
    Simulation simulation({.work = 5});
    simulation.run(100, 5);
    simulation.is_stalled = true;
    simulation.run(100, 3);
    simulation.is_stalled = false;
    simulation.run(100, 10);
    EXPECT_EQ(simulation.refusals, 0U);
}

TEST(Backlog, ASlowServerWithoutAQueueSoonRefusesNothingAfterAStall) {
    for (const double work : {300, 600, 900}) {
        Simulation simulation({.workers = 1000, .work = work});
        simulation.run(100, 5);
        simulation.is_stalled = true;
        simulation.run(100, 2);
        simulation.is_stalled = false;
        simulation.run(100, 30);
        const uint64_t refusals = simulation.refusals;
        EXPECT_GT(simulation.run(100, 5), 80) << work;
        EXPECT_EQ(simulation.refusals, refusals) << work;
    }
}

// There is no queue: each call takes 100 ms, and a new one begins every 5 ms.
TEST(Backlog, CallsThatAreCancelledForOtherReasonsAreNoOverload) {
    using std::chrono::milliseconds;
    // A sibling call fails at once, or a hedged call answers first.
    for (const int cancelled_after : {10, 95}) {
        Backlog backlog;
        std::mt19937_64 random(test::seed());
        std::multimap<int, std::pair<Backlog::Ticket, bool>> ends;
        for (int step = 0; step < 20'000; ++step) {
            const Backlog::Time now = Backlog::Time() + std::chrono::hours(1) + milliseconds(step);
            for (; ends.contains(step); ends.erase(ends.begin())) {
                const auto& [ticket, is_cancelled] = ends.begin()->second;
                if (is_cancelled)
                    backlog.miss(ticket, ticket.arrived + milliseconds(cancelled_after), now);
                else
                    backlog.finish(ticket, now);
            }
            if (step % 5 != 0) continue;
            const auto ticket =
                backlog.try_enter(now, std::chrono::minutes(1), milliseconds(cancelled_after));
            ASSERT_TRUE(ticket) << cancelled_after << " ms, step " << step;
            ends.emplace(step + 100, std::pair(*ticket, random() % 10 != 0));
        }
    }
}

TEST(Backlog, AServerWithoutAQueueKeepsItsRateWhileManyCallsTakeTooLong) {
    Simulation simulation({.workers = 1000, .work = 1200, .is_exponential = true});
    simulation.run(100, 10);
    EXPECT_GT(simulation.run(100, 60), 50);
}

TEST(Backlog, CallsThatAreCancelledTogetherAreNoOverload) {
    using std::chrono::milliseconds;
    constexpr milliseconds kDeadline{80};
    Backlog backlog;
    const Backlog::Time start = Backlog::Time() + std::chrono::hours(1);
    // These ever slower transactions show that the queue moves.
    for (milliseconds stay{5}; stay < kDeadline; stay += milliseconds(5))
        backlog.finish(backlog.try_enter(start, kDeadline).value(), start + stay);
    std::vector<Backlog::Ticket> cancelled(50);
    for (auto& one : cancelled)
        one = backlog.try_enter(start + milliseconds(100), kDeadline).value();
    const Backlog::Time later = start + milliseconds(180);
    for (const auto& one : cancelled) backlog.miss(one, later, later);
    EXPECT_EQ(backlog.queue_length(), 0U);
    for (int count = 0; count < 50; ++count) EXPECT_TRUE(backlog.try_enter(later, kDeadline));
}

}  // namespace
}  // namespace cinnabar::node

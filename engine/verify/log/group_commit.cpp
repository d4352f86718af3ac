// Group commit in the page domain: threads whose forces share a sync.
#include "verify/log/scenario_bodies.hpp"

#include <functional>
#include <vector>

#include "base/check.hpp"
#include "crashkit/sim/scheduler.hpp"

namespace cinnabar::trials {

// Three threads force a stream each, so that one thread's sync serves the others.
std::string sharing_syncs(Trial& trial) {
    for (uint64_t seed = trial.seed * 1000; seed < trial.seed * 1000 + 6; ++seed) {
        SimPool pool({.segments = 6, .age = Age::zero, .seed = trial.seed});
        History history;
        for (const char* stream : {"s", "t", "u"}) {
            pool.add_stream(stream, false);
            history[stream];
        }
        Life life(pool, trial.life);
        if (auto opened = life.open(); !opened) return opened.error().message;
        Explorer explorer(trial, life, [&](auto& image) {
            return recover_and_compare(pool, image, history, trial.life);
        });
        std::vector<std::function<void()>> writers;
        for (const auto& entry : history)
            writers.emplace_back([&, stream = entry.first] {
                for (int i = 0; i < 3; ++i)
                    CNB_CHECK(life.append(history, stream, 24, Durability::forced).has_value());
            });
        sim::run_interleaved(seed, writers);
        explorer.look("at the end");
        if (!explorer.failure.empty()) return explorer.failure;
    }
    return "";
}

// While a sync is running, another thread appends a record and then forces an earlier
// one, which that sync covers. The new record must not be acknowledged with it.
std::string appending_during_a_sync(Trial& trial) {
    for (uint64_t seed = trial.seed * 1000; seed < trial.seed * 1000 + 6; ++seed) {
        SimPool pool({.age = Age::zero, .seed = trial.seed});
        pool.add_stream("s", true);
        Life life(pool, trial.life);
        History history;
        if (auto opened = life.open(); !opened) return opened.error().message;
        const auto first = life.append(history, "s", 24, Durability::lazy);
        if (!first) return "append";
        Explorer explorer(trial, life, [&](auto& image) {
            return recover_and_compare(pool, image, history, trial.life);
        });
        const auto force = [&] {
            CNB_CHECK(life.engine().stream("s")->writer()->force(*first).has_value());
        };
        const uint64_t syncs_before = life.medium().counts().fences;
        const auto append_and_force = [&] {
            while (life.medium().counts().fences == syncs_before) sim::switch_point();
            const sim::Standstill without_interruption;
            CNB_CHECK(life.append(history, "s", 24, Durability::lazy).has_value());
            force();
        };
        sim::run_interleaved(seed, {force, append_and_force});
        life.note_durable(history, "s");
        explorer.look("after both forces");
        if (!explorer.failure.empty()) return explorer.failure;
    }
    return "";
}

}  // namespace cinnabar::trials

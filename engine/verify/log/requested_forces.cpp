// Forces that a writer requests and the pool's forcer makes, and spare segments that share syncs.
#include "verify/log/scenario_bodies.hpp"

#include <algorithm>
#include <string>

#include "crashkit/sim/scheduler.hpp"

namespace cinnabar::trials {

namespace {

// A record counts as acknowledged when its callback has reported it durable.
std::string request_once(Trial& trial, uint64_t seed, bool sync_fails) {
    SimPool pool({.age = Age::zero, .seed = trial.seed});
    History history;
    for (const char* stream : {"s", "t"}) pool.add_stream(stream, false);
    Life life(pool, trial.life);
    if (auto opened = life.open(); !opened) return opened.error().message;
    Explorer explorer(trial, life, [&](auto& image) {
        return recover_and_compare(pool, image, history, trial.life);
    });
    int pending = 0;
    const auto append_and_request = [&](const std::string& name) {
        const auto lsn = life.append(history, name, 24, Durability::lazy);
        if (!lsn) return;
        const auto stream = life.engine().stream(name);
        const auto report = [&, name, end = lsn->value + 1](const Result<Lsn>& durable) {
            --pending;
            if (durable) history[name].acknowledged = std::max(history[name].acknowledged, end);
        };
        if (!stream->on_durable(*lsn, report)) return;
        ++pending;
        (void)stream->writer()->request_force(*lsn);
    };
    bool has_begun = false, has_ended = false;
    const auto write = [&] {
        for (const char* stream : {"s", "t"}) append_and_request(stream);
        if (sync_fails) life.medium().fail_next_sync();
        const uint64_t syncs_before = life.medium().counts().fences;
        has_begun = true;
        // The second records arrive during the first sync.
        while (pending == 2 && life.medium().counts().fences == syncs_before) sim::switch_point();
        const sim::Standstill without_interruption;
        for (const char* stream : {"s", "t"}) append_and_request(stream);
        has_ended = true;
    };
    const auto force = [&] {
        while (!has_begun) sim::switch_point();
        life.engine().force_due(log::Due::requested);
        while (!has_ended) sim::switch_point();
        life.engine().force_due(log::Due::requested);
    };
    sim::run_interleaved(seed, {write, force});
    for (const char* stream : {"s", "t"}) life.note_durable(history, stream);
    explorer.look("after both rounds");
    if (!explorer.failure.empty()) return explorer.failure;
    return pending == 0 ? "" : "a requested force was never reported";
}

}  // namespace

std::string requesting_forces(Trial& trial) {
    for (uint64_t seed = trial.seed * 1000; seed < trial.seed * 1000 + 8; ++seed)
        if (auto failure = request_once(trial, seed, seed % 4 == 3); !failure.empty())
            return failure;
    return "";
}

// Segments of one page are neighbours in the file, so three of them are prepared together, and a
// pad and the next link share a sync.
std::string sharing_spares(Trial& trial) {
    SimPool pool({.segment_bytes = 4096, .seed = trial.seed});
    pool.add_stream("s", false);
    Life::Options options = trial.life;
    options.spares = 3;
    Life life(pool, options);
    History history;
    Explorer explorer(trial, life, [&](auto& image) {
        return recover_and_compare(pool, image, history, trial.life);
    });
    if (auto opened = life.open(); !opened) return opened.error().message;
    for (int i = 0; i < 17 && explorer.failure.empty(); ++i)
        if (!life.append(history, "s", 700, Durability::forced)) return "append";
    explorer.look("at the end");
    return explorer.failure;
}

}  // namespace cinnabar::trials

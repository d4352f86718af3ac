// Clocks and waits of the benchmarks between processes. A wait throws Error after a signal, or when
// it takes too long.
#pragma once

#include <chrono>
#include <ctime>
#include <filesystem>
#include <thread>

#include "force/stop.hpp"
#include "nodes/actor.hpp"

namespace cinnabar::bench {

double now_us(clockid_t clock = CLOCK_MONOTONIC);

template <class Condition>
void wait_until(const StopBySignal& stop, const Condition& is_so) {
    for (const double began = now_us(); or_throw(stop.go_on()), !is_so();) {
        if (now_us() - began > 30e6)
            throw Error{Errc::failed, "the nodes did not become idle", {}, {}};
        std::this_thread::sleep_for(std::chrono::microseconds(200));
    }
}

// Waits until `count` reports a node without transactions, and adds that node's counts to `sum`.
template <class Count>
void add_when_idle(const StopBySignal& stop, stage::Counted& sum, const Count& count) {
    stage::Counted one;
    wait_until(stop, [&] { return (one = count()).open() == 0; });
    sum.set_messages(sum.messages() + one.messages());
    sum.set_forces(sum.forces() + one.forces());
    sum.set_cpu_us(sum.cpu_us() + one.cpu_us());
}

// Runs a benchmark, and returns what it throws as an error.
template <class Run>
auto run_until_signal(const Run& run) -> Result<std::invoke_result_t<Run, const StopBySignal&>> {
    const StopBySignal stop;
    try {
        return run(stop);
    } catch (const Error& error) {  // A terminal's signal also ends the servers.
        return fail(stop.go_on() ? error : stop.go_on().error());
    } catch (const std::filesystem::filesystem_error& error) {
        return fail(Errc::io, error.what());
    }
}

}  // namespace cinnabar::bench

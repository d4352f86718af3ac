#include "harness/throughput.hpp"

#include <algorithm>
#include <future>
#include <vector>

#include "harness/clock.hpp"
#include "harness/stop.hpp"

namespace cinnabar::bench {

double measure_throughput(unsigned threads, uint64_t length_ns,
                          const std::function<void(unsigned)>& operation, uint64_t operations_max) {
    struct Tally {
        uint64_t operations = 0, end_ns = 0;
    };
    std::vector<std::future<Tally>> others(threads - 1);
    // If a thread cannot be started, the destructor of the promise releases the earlier ones.
    std::promise<uint64_t> start;
    const auto run = [&, started = start.get_future().share()](unsigned thread) {
        Tally tally;
        const uint64_t start_ns = started.get();
        do {
            operation(thread);
            tally = {tally.operations + 1, Clock::monotonic_ns()};
        } while (tally.end_ns - start_ns < length_ns &&
                 tally.operations < operations_max / threads);
        return tally;
    };
    for (unsigned thread = 1; thread < threads; ++thread)
        others[thread - 1] = std::async(std::launch::async, run, thread);
    const uint64_t start_ns = Clock::monotonic_ns();
    start.set_value(start_ns);
    Tally all = run(0);
    for (std::future<Tally>& other : others) {
        const Tally one = other.get();
        all = {all.operations + one.operations, std::max(all.end_ns, one.end_ns)};
    }
    return static_cast<double>(all.operations) * 1e9 /
           static_cast<double>(all.end_ns + 1 - start_ns);
}

void warm_up(uint64_t count, const std::function<void(uint64_t)>& step) {
    const uint64_t end_ns = Clock::monotonic_ns() + 2'000'000'000;
    for (uint64_t number = 0; number < count && Clock::monotonic_ns() < end_ns; ++number) {
        throw_if_stopped();
        step(number);
    }
}

}  // namespace cinnabar::bench

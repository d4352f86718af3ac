// Measures how many operations several threads complete together in a slice of time.
#include "force/throughput.hpp"

#include <algorithm>
#include <barrier>
#include <thread>
#include <vector>

#include "force/clock.hpp"

namespace cinnabar::bench {

Result<double> measure_throughput(unsigned threads, uint64_t length_ns, uint64_t operations_max,
                                  const std::function<Result<void>(unsigned)>& operation) {
    struct Tally {
        uint64_t operations = 0;
        uint64_t end_ns = 0;
        Result<void> last;
    };
    std::vector<Tally> tallies(threads);
    uint64_t start_ns = 0;
    std::barrier start(threads, [&]() noexcept { start_ns = Clock::monotonic_ns(); });
    const auto run = [&](unsigned thread) {
        Tally tally;
        start.arrive_and_wait();
        do {
            tally.last = operation(thread);
            ++tally.operations;
            tally.end_ns = Clock::monotonic_ns();
        } while (tally.last && tally.end_ns - start_ns < length_ns &&
                 tally.operations < operations_max / threads);
        tallies[thread] = std::move(tally);
    };
    std::vector<std::thread> running;
    running.reserve(threads);
    for (unsigned thread = 0; thread < threads; ++thread) running.emplace_back(run, thread);
    for (std::thread& thread : running) thread.join();

    uint64_t operations = 0;
    uint64_t end_ns = start_ns + 1;
    for (const Tally& tally : tallies) {
        if (!tally.last) return fail(tally.last.error());
        operations += tally.operations;
        end_ns = std::max(end_ns, tally.end_ns);
    }
    return static_cast<double>(operations) * 1e9 / static_cast<double>(end_ns - start_ns);
}

}  // namespace cinnabar::bench

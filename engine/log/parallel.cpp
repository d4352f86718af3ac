#include "log/parallel.hpp"

#include <sched.h>

#include <algorithm>
#include <atomic>
#include <exception>
#include <thread>
#include <vector>

#include "os/thread.hpp"

namespace cinnabar::log {

namespace {

// Bounds the time that a small recovery spends starting threads on a large machine.
constexpr size_t kRecoveryThreadsMax = 16;

size_t usable_cores() {
    cpu_set_t cores;
    if (::sched_getaffinity(0, sizeof cores, &cores) != 0) return kRecoveryThreadsMax;
    return static_cast<size_t>(CPU_COUNT(&cores));
}

}  // namespace

void parallel_for(size_t count, const std::function<void(size_t)>& piece) {
    std::atomic<size_t> next = 0;
    std::atomic_flag has_failed;
    std::exception_ptr failure;
    const auto work = [&] {
        try {
            for (size_t i = next++; i < count; i = next++) piece(i);
        } catch (...) {
            if (!has_failed.test_and_set()) failure = std::current_exception();
        }
    };
    const size_t threads = std::min({count, usable_cores(), kRecoveryThreadsMax});
    std::vector<std::thread> helpers;
    try {
        while (helpers.size() + 1 < threads) {
            const os::NoSignals inherited;
            helpers.emplace_back(work);
        }
    } catch (const std::exception&) {
        // The system has no further thread, so the others do its share.
    }
    work();
    for (std::thread& helper : helpers) helper.join();
    if (failure) std::rethrow_exception(failure);
}

}  // namespace cinnabar::log

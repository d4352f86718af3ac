#include "log/parallel.hpp"

#include <sched.h>

#include <algorithm>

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
    os::run_on_threads(std::min(usable_cores(), kRecoveryThreadsMax), count, piece);
}

}  // namespace cinnabar::log

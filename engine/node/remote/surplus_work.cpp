#include "node/remote/surplus_work.hpp"

#include <algorithm>

namespace cinnabar::node {

void ShownCapacity::add(uint64_t finished, Duration stay, Time now, Duration half_life) {
    if (now - halved_at_ > half_life) {
        finished_ /= 2;
        stays_ /= 2;
        halved_at_ = now;
    }
    finished_ += static_cast<double>(finished);
    stays_ += stay;
}

// This is Lindley's recursion for the work in a queue. The misses may come in any order.
void SurplusWork::add(Duration work, Time given_up) {
    const Time latest = std::max(latest_, given_up);
    amount_ = std::max<Duration>(amount_ + work - (latest - latest_), Duration::zero());
    latest_ = latest;
}

}  // namespace cinnabar::node

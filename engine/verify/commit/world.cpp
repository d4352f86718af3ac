#include "verify/commit/world.hpp"

#include <cstdio>
#include <utility>

namespace cinnabar::cluster {

bool World::next(Time until) {
    if (queue_.empty() || queue_.begin()->first > until) return false;
    auto first = queue_.extract(queue_.begin());
    now_ = first.key();
    first.mapped()();
    return true;
}

std::string text_of(const Line& line) {
    const auto passed = std::chrono::duration_cast<microseconds>(line.when.time_since_epoch());
    char time[32];
    std::snprintf(time, sizeof time, "%10.3f ms", static_cast<double>(passed.count()) / 1000);
    return time + ("  node " + cinnabar::text_of(line.node)) + "  " +
           (line.tid ? cinnabar::text_of(line.tid) + " " : "") + line.what;
}

}  // namespace cinnabar::cluster

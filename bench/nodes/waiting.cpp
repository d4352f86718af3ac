#include "nodes/waiting.hpp"

namespace cinnabar::bench {

double now_us(clockid_t clock) {
    timespec time = {};
    ::clock_gettime(clock, &time);
    return static_cast<double>(time.tv_sec) * 1e6 + static_cast<double>(time.tv_nsec) / 1e3;
}

}  // namespace cinnabar::bench

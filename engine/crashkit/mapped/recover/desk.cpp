#include "crashkit/mapped/recover/desk.hpp"

#include <linux/futex.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <ctime>

namespace cinnabar::crash {

namespace {

// Between processes: not the private form of the call.
void wake_all(const std::atomic<uint32_t>& word) {
    static_assert(sizeof word == sizeof(uint32_t));
    ::syscall(SYS_futex, &word, FUTEX_WAKE, INT32_MAX, nullptr, nullptr, 0);
}

void sleep_while(const std::atomic<uint32_t>& word, uint32_t is, std::chrono::nanoseconds time) {
    struct timespec timeout = {};
    timeout.tv_sec = static_cast<time_t>(time.count() / 1'000'000'000);
    timeout.tv_nsec = static_cast<long>(time.count() % 1'000'000'000);
    ::syscall(SYS_futex, &word, FUTEX_WAIT, is, &timeout, nullptr, 0);
}

}  // namespace

const char* words_of(Phase phase) {
    switch (phase) {
        case Phase::first: return "recovery";
        case Phase::again: return "recovery of an already recovered image";
        case Phase::repeat: return "a second recovery of the same image";
        case Phase::recorded: return "recovery, rerun to inject a power failure into it,";
    }
    return "";
}

bool Desk::change(uint32_t from, uint32_t to) {
    if (!state.compare_exchange_strong(from, to)) return false;
    wake_all(state);
    return true;
}

void Desk::set(uint32_t to) {
    state.store(to);
    wake_all(state);
}

void Desk::begin(Phase next) {
    phase = next;
    begun = std::chrono::steady_clock::now();
}

bool Desk::wait_while(uint32_t is, std::chrono::steady_clock::time_point until) const {
    while (state.load() == is) {
        const auto left = until - std::chrono::steady_clock::now();
        if (left <= std::chrono::nanoseconds(0)) return false;
        sleep_while(state, is, left);
    }
    return true;
}

bool Desk::wait_for(uint32_t wanted) const {
    for (uint32_t is = state.load(); is != wanted; is = state.load()) {
        if (is == kClosed) return false;
        wait_while(is, std::chrono::steady_clock::now() + std::chrono::hours(24));
    }
    return true;
}

}  // namespace cinnabar::crash

#include "crashkit/trace/interrupted_waits.hpp"

#include <sys/ptrace.h>
#include <sys/syscall.h>

#include <algorithm>
#include <array>
#include <csignal>

#include "crashkit/trace/tracee.hpp"

namespace cinnabar::crash {

namespace {

// It costs one or two system calls, and no read in /proc.
bool could_take_signal_of_process(pid_t thread) {
    std::array<siginfo_t, 8> signals;  // NOLINT(cppcoreguidelines-pro-type-member-init)
    __ptrace_peeksiginfo_args wanted = {0, PTRACE_PEEKSIGINFO_SHARED, signals.size()};
    const long count = ::ptrace(PTRACE_PEEKSIGINFO, thread, &wanted, signals.data());
    uint64_t blocked = 0;
    if (count <= 0 || ::ptrace(PTRACE_GETSIGMASK, thread, sizeof blocked, &blocked) != 0)
        return false;
    return std::any_of(signals.begin(), signals.begin() + count, [&](const siginfo_t& signal) {
        return (blocked & bit_of_signal(signal.si_signo)) == 0;
    });
}

bool is_stopped_in_wait(pid_t thread) {
    const auto number = number_of_call(thread);
    return number && (is_sleep(*number) || interrupted_call(thread));
}

}  // namespace

bool InterruptedWaits::before_signal(pid_t thread, int signal) {
    const SignalState state = signal_state_of(thread);
    if ((state.handled & bit_of_signal(signal)) != 0) {
        // A handler just before the call's new start would not end the wait.
        restarts_.cancel(thread);
        return wakeups_.before_handler(thread, state.process, signal, restarts_);
    }
    if ((state.ignored & bit_of_signal(signal)) == 0)
        return false;  // It stops or kills the process.
    if (!wakeups_.has_missed_signal(thread)) restarts_.restart(thread);
    return signal != SIGPIPE && state.threads > 1;
}

void InterruptedWaits::before_any_call(pid_t thread, uint64_t number) {
    if (number == SYS_rt_sigreturn) wakeups_.after_handler(thread);
}

void InterruptedWaits::after_trap(pid_t thread) {
    if (paused_.erase(thread) != 0) wakeups_.note_missed_signal(thread);
    if (wakeups_.has_missed_signal(thread))
        restarts_.cancel(thread);
    else
        restarts_.restart(thread);
}

bool InterruptedWaits::should_stay_stopped(pid_t thread, Clock::duration so_far) {
    if (wakeups_.waits_for_handler(thread) && interrupted_call(thread)) return true;
    if (!could_take_signal_of_process(thread) || interrupted_call(thread)) return false;
    const SignalState own = signal_state_of(thread);
    const uint64_t signals = own.pending_for_process & own.ignored & ~own.blocked;
    if (signals == 0) return false;
    const bool yields_to_stopped = !is_stopped_in_wait(thread);
    return std::ranges::any_of(other_threads_of(thread), [&](pid_t other) {
        // One that keeps its EINTR anyway may be waiting for this thread's handler.
        if (wakeups_.has_missed_signal(other)) return false;
        const SignalState state = signal_state_of(other);
        if ((signals & ~state.blocked) == 0) return false;
        return state.is_running ? !is_computing(other, so_far)
                                : yields_to_stopped && is_stopped_in_wait(other);
    });
}

// A running thread that leaves a signal alone for so long was not woken for it. That verdict lasts
// a while, so that such a thread costs each second one delay, and not each signal.
bool InterruptedWaits::is_computing(pid_t thread, Clock::duration time_with_signal) {
    constexpr std::chrono::milliseconds kTimeToWake(20);
    Clock::time_point& until = computing_until_[thread];
    if (time_with_signal > kTimeToWake) until = Clock::now() + std::chrono::seconds(1);
    return Clock::now() < until;
}

void InterruptedWaits::thread_ended(pid_t thread) {
    restarts_.thread_ended(thread);
    paused_.erase(thread);
    computing_until_.erase(thread);
    wakeups_.thread_ended(thread);
}

}  // namespace cinnabar::crash

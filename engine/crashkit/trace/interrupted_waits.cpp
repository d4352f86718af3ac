#include "crashkit/trace/interrupted_waits.hpp"

#include <sys/ptrace.h>
#include <sys/syscall.h>

#include <algorithm>
#include <array>
#include <csignal>
#include <ctime>
#include <optional>

#include "crashkit/trace/tracee.hpp"

namespace cinnabar::crash {

namespace {

using std::chrono::milliseconds;
using std::chrono::nanoseconds;
using std::chrono::seconds;

// The argument of a sleep that has its timeout: a number of milliseconds, or the address of a time.
struct TimeoutArgument {
    size_t index = 0;
    bool is_address = false;

    // A timeout of more than a year counts as none.
    std::optional<nanoseconds> read(pid_t thread, std::span<const uint64_t> arguments) const {
        constexpr time_t kSecondsMax = time_t{365} * 24 * 3600;
        if (!is_address) {
            const milliseconds time(static_cast<int>(arguments[index]));
            return time.count() <= 0 ? std::nullopt : std::optional<nanoseconds>(time);
        }
        timespec time = {};
        if (!read_memory(thread, arguments[index], &time, sizeof time) || time.tv_sec < 0 ||
            time.tv_sec > kSecondsMax)
            return std::nullopt;
        return seconds(time.tv_sec) + nanoseconds(static_cast<uint32_t>(time.tv_nsec));
    }

    std::function<void()> replace(pid_t thread, nanoseconds time) const {
        const timespec exact = {time / seconds(1), (time % seconds(1)).count()};
        const auto rounded = static_cast<uint64_t>(std::chrono::ceil<milliseconds>(time).count());
        return is_address ? replace_argument(thread, index, std::as_bytes(std::span(&exact, 1)))
                          : replace_argument(thread, index, rounded);
    }
};

std::optional<TimeoutArgument> timeout_argument_of([[maybe_unused]] uint64_t number) {
#if defined(__x86_64__)
    constexpr uint64_t kEpollPwait2 = 441;
    if (number == SYS_epoll_wait || number == SYS_epoll_pwait) return TimeoutArgument{3, false};
    if (number == kEpollPwait2) return TimeoutArgument{3, true};
    if (number == SYS_rt_sigtimedwait) return TimeoutArgument{2, true};
#endif
    return std::nullopt;
}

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
    return number && (timeout_argument_of(*number) || interrupted_call(thread));
}

}  // namespace

std::function<void()> InterruptedWaits::before_call(pid_t thread, uint64_t number,
                                                    std::span<const uint64_t, 6> arguments) {
    const auto earlier = restarted_.find(thread);
    if (earlier != restarted_.end() && earlier->second != number) restarted_.erase(earlier);
    const bool continues = continuing_.erase(thread) != 0;
    const auto argument = timeout_argument_of(number);
    const auto timeout = argument ? argument->read(thread, arguments) : std::nullopt;
    if (!argument || !timeout) return {};
    const Clock::time_point now = Clock::now();
    if (continues) return argument->replace(thread, std::max(deadlines_[thread], now) - now);
    deadlines_[thread] = now + *timeout;
    return {};
}

bool InterruptedWaits::before_signal(pid_t thread, int signal) {
    const SignalState state = signal_state_of(thread);
    if ((state.handled & bit_of_signal(signal)) != 0) return before_handler(thread, signal);
    if ((state.ignored & bit_of_signal(signal)) == 0)
        return false;  // It stops or kills the process.
    restart(thread);
    return signal != SIGPIPE && !other_threads_of(thread).empty();
}

bool InterruptedWaits::before_handler(pid_t thread, int signal) {
    cancel_restart(thread);  // A handler just before the call's new start would not end the wait.
    return wakeups_.before_handler(thread, signal);
}

void InterruptedWaits::before_any_call(pid_t thread, uint64_t number) {
    if (number == SYS_rt_sigreturn) wakeups_.after_handler(thread);
}

void InterruptedWaits::after_trap(pid_t thread) {
    if (paused_.erase(thread) != 0) wakeups_.note_missed_signal(thread);
    if (wakeups_.has_missed_signal(thread))
        cancel_restart(thread);
    else
        restart(thread);
}

void InterruptedWaits::cancel_restart(pid_t thread) {
    continuing_.erase(thread);
    if (const auto call = last_restarts_.extract(thread)) undo_restart(thread, call.mapped());
}

void InterruptedWaits::restart(pid_t thread) {
    const auto call = interrupted_call(thread);
    if (!call || wakeups_.has_missed_signal(thread)) return;
    if (const auto argument = timeout_argument_of(call->number)) {
        if (argument->read(thread, call->arguments)) continuing_.insert(thread);
    } else if (!restarted_.emplace(thread, call->number).second) {
        return void(restarted_.erase(thread));
    }
    restart_call_unless_handled(thread);
    last_restarts_[thread] = *call;
    wakeups_.note_restart(thread, call->number);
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
    constexpr milliseconds kTimeToWake(20);
    Clock::time_point& until = computing_until_[thread];
    if (time_with_signal > kTimeToWake) until = Clock::now() + seconds(1);
    return Clock::now() < until;
}

void InterruptedWaits::thread_ended(pid_t thread) {
    deadlines_.erase(thread);
    continuing_.erase(thread);
    restarted_.erase(thread);
    last_restarts_.erase(thread);
    paused_.erase(thread);
    computing_until_.erase(thread);
    wakeups_.thread_ended(thread);
}

}  // namespace cinnabar::crash

#include "crashkit/trace/restarted_calls.hpp"

#include <sys/syscall.h>

#include <algorithm>
#include <ctime>
#include <optional>
#include <utility>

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

}  // namespace

bool is_sleep(uint64_t number) {
    return timeout_argument_of(number).has_value();
}

std::function<void()> RestartedCalls::before_call(pid_t thread, uint64_t number,
                                                  std::span<const uint64_t, 6> arguments) {
    bool continues = false;
    if (const auto last = restarts_.find(thread); last != restarts_.end()) {
        if (last->second.call.number == number) {
            continues = std::exchange(last->second.needs_time_left, false);
            ++last->second.starts;
        } else {
            restarts_.erase(last);
        }
    }
    const auto argument = timeout_argument_of(number);
    const auto timeout = argument ? argument->read(thread, arguments) : std::nullopt;
    if (!argument || !timeout) return {};
    const Clock::time_point now = Clock::now();
    if (continues) return argument->replace(thread, std::max(deadlines_[thread], now) - now);
    deadlines_[thread] = now + *timeout;
    return {};
}

void RestartedCalls::restart(pid_t thread) {
    const auto call = interrupted_call(thread);
    if (!call) return;
    const auto argument = timeout_argument_of(call->number);
    const auto last = restarts_.extract(thread);
    const bool was_restarted =
        last && last.mapped().call.number == call->number && last.mapped().starts <= 1;
    if (!argument && was_restarted) return;
    restart_call_unless_handled(thread);
    restarts_[thread] = {*call, Clock::now(), argument && argument->read(thread, call->arguments)};
}

void RestartedCalls::cancel(pid_t thread) {
    if (const auto last = restarts_.extract(thread)) undo_restart(thread, last.mapped().call);
}

bool RestartedCalls::has_just_restarted(pid_t thread) const {
    const auto last = restarts_.find(thread);
    return last != restarts_.end() && Clock::now() < last->second.time + kReportDelayMax &&
           call_in_progress(thread) == last->second.call.number;
}

void RestartedCalls::thread_ended(pid_t thread) {
    deadlines_.erase(thread);
    restarts_.erase(thread);
}

}  // namespace cinnabar::crash

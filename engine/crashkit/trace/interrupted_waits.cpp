#include "crashkit/trace/interrupted_waits.hpp"

#include <algorithm>
#include <ctime>
#include <optional>

#include "crashkit/trace/injection.hpp"
#include "crashkit/trace/tracee.hpp"

namespace cinnabar::crash {

namespace {

using std::chrono::milliseconds;
using std::chrono::nanoseconds;
using std::chrono::seconds;

bool takes_milliseconds(const FileCall& call) {
    return call.is("epoll_wait") || call.is("epoll_pwait");
}

size_t place_of_timeout(const FileCall& call) {
    return call.is("rt_sigtimedwait") ? 2 : 3;
}

// A timeout of more than a year counts as none.
std::optional<nanoseconds> timeout_of(const FileCall& call, uint64_t argument) {
    constexpr time_t kSecondsMax = time_t{365} * 24 * 3600;
    if (takes_milliseconds(call)) {
        const milliseconds time(static_cast<int>(argument));
        return time.count() < 0 ? std::nullopt : std::optional<nanoseconds>(time);
    }
    timespec time = {};
    if (!read_memory(call.thread, argument, &time, sizeof time) || time.tv_sec < 0 ||
        time.tv_sec > kSecondsMax)
        return std::nullopt;
    return seconds(time.tv_sec) + nanoseconds(static_cast<uint32_t>(time.tv_nsec));
}

std::function<void()> replace_timeout(const FileCall& call, nanoseconds time) {
    if (takes_milliseconds(call))
        return replace_argument(
            call.thread, place_of_timeout(call),
            static_cast<uint64_t>(std::chrono::ceil<milliseconds>(time).count()));
    const timespec exact = {time / seconds(1), (time % seconds(1)).count()};
    return replace_argument(call.thread, place_of_timeout(call),
                            std::as_bytes(std::span(&exact, 1)));
}

}  // namespace

void InterruptedWaits::before_call(pid_t thread, uint64_t system_call) {
    const auto earlier = restarted_.find(thread);
    if (earlier != restarted_.end() && earlier->second != system_call) restarted_.erase(earlier);
}

std::function<void()> InterruptedWaits::before_sleep(const FileCall& call,
                                                     std::span<const uint64_t, 6> arguments) {
    const pid_t thread = call.thread;
    const auto continued = deadlines_.extract(thread);
    Clock::time_point deadline = Clock::time_point::max();
    std::function<void()> restore;
    if (const auto timeout = timeout_of(call, arguments[place_of_timeout(call)])) {
        const Clock::time_point now = Clock::now();
        deadline = now + *timeout;
        if (continued) {
            deadline = std::clamp(continued.mapped(), now, deadline);
            restore = replace_timeout(call, deadline - now);
        }
    }
    // Another thread may take the signal, so this one need not stop for it.
    return [=, this] {
        if (restore) restore();
        if (!interrupted_call(thread)) return;
        restart_call_unless_handled(thread);
        deadlines_[thread] = deadline;
    };
}

void InterruptedWaits::before_signal(pid_t thread, int signal) {
    if (deadlines_.contains(thread)) {
        if (has_handler(thread, signal)) deadlines_.erase(thread);
    } else if (const auto call = interrupted_call(thread); call && restarted_.erase(thread) == 0) {
        restart_call_unless_handled(thread);
        restarted_[thread] = *call;
    }
}

void InterruptedWaits::thread_ended(pid_t thread) {
    deadlines_.erase(thread);
    restarted_.erase(thread);
}

}  // namespace cinnabar::crash

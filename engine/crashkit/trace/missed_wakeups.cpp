#include "crashkit/trace/missed_wakeups.hpp"

#include <sys/ptrace.h>

#include <algorithm>
#include <array>
#include <csignal>

#include "crashkit/trace/tracee.hpp"

namespace cinnabar::crash {

namespace {

// Other signals belong to one thread, such as SIGPIPE and SIGPROF, or prefer another, as SIGCHLD.
bool prefers_main_thread(pid_t thread, int signal) {
    constexpr std::array kSignals{SIGTERM, SIGINT,  SIGHUP,  SIGQUIT,
                                  SIGUSR1, SIGUSR2, SIGALRM, SIGWINCH};
    siginfo_t sent = {};
    return std::ranges::count(kSignals, signal) != 0 &&
           ::ptrace(PTRACE_GETSIGINFO, thread, nullptr, &sent) == 0 && sent.si_code != SI_TKILL;
}

}  // namespace

bool MissedWakeups::before_handler(pid_t thread, int signal) {
    constexpr std::chrono::milliseconds kTimeForHandler(50);
    if (!prefers_main_thread(thread, signal)) return false;
    const pid_t main = ancestry_of(thread).process;
    if (main == thread || (signal_state_of(main).blocked & bit_of_signal(signal)) != 0)
        return false;
    due_.try_emplace(main, Clock::now() + kTimeForHandler);
    return true;
}

void MissedWakeups::forget(pid_t thread) {
    due_.erase(thread);
    interrupted_.erase(thread);
}

void MissedWakeups::interrupt_overdue() {
    std::erase_if(due_, [this](const auto& due) {
        if (Clock::now() < due.second) return false;
        if (::ptrace(PTRACE_INTERRUPT, due.first, nullptr, nullptr) == 0)
            interrupted_.insert(due.first);
        return true;
    });
}

}  // namespace cinnabar::crash

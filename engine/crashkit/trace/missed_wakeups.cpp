#include "crashkit/trace/missed_wakeups.hpp"

#include <sys/ptrace.h>

#include <algorithm>
#include <array>
#include <csignal>

#include "crashkit/trace/injection.hpp"
#include "crashkit/trace/tracee.hpp"

namespace cinnabar::crash {

namespace {

constexpr std::chrono::milliseconds kTimeForHandler(30);

enum class Receiver : uint8_t { this_thread, main_thread, unknown };

// A timer or sigqueue may have named this thread, and SIGCHLD prefers the child's parent.
Receiver receiver_without_tracer(pid_t thread, int signal) {
    constexpr std::array kOfThread{SIGPIPE, SIGXFSZ, SIGXCPU, SIGPROF, SIGVTALRM, SIGSEGV,
                                   SIGBUS,  SIGTRAP, SIGILL,  SIGFPE,  SIGSYS};
    siginfo_t sent = {};
    if (std::ranges::count(kOfThread, signal) != 0 ||
        ::ptrace(PTRACE_GETSIGINFO, thread, nullptr, &sent) != 0 || sent.si_code == SI_TKILL)
        return Receiver::this_thread;
    const bool is_of_kernel = sent.si_code == SI_KERNEL && signal != SIGIO && signal != SIGURG;
    return sent.si_code == SI_USER || is_of_kernel ? Receiver::main_thread : Receiver::unknown;
}

}  // namespace

// For a signal of an unknown receiver, the main thread only gets back an EINTR that was hidden.
bool MissedWakeups::before_handler(pid_t thread, pid_t main, int signal,
                                   const RestartedCalls& restarts) {
    // Its own handler ends its wait.
    missed_signals_.erase(thread);
    handlers_.erase(thread);
    if (thread == main) return false;
    const Receiver receiver = receiver_without_tracer(thread, signal);
    if (receiver == Receiver::this_thread ||
        (signal_state_of(main).blocked & bit_of_signal(signal)) != 0)
        return false;
    note_missed_signal(main);
    if (!interrupted_call(main)) {
        if (receiver == Receiver::unknown && !restarts.has_just_restarted(main)) return false;
        ::ptrace(PTRACE_INTERRUPT, main, nullptr, nullptr);
    }
    // Further signals must not prolong its stop, or a periodic one would never let it run.
    if (!waits_for_handler(main)) handlers_[main] = {thread, Clock::now() + kTimeForHandler};
    return receiver == Receiver::main_thread;
}

void MissedWakeups::thread_ended(pid_t thread) {
    missed_signals_.erase(thread);
    handlers_.erase(thread);
    after_handler(thread);
}

bool MissedWakeups::has_missed_signal(pid_t thread) const {
    const auto last = missed_signals_.find(thread);
    return last != missed_signals_.end() && Clock::now() < last->second + kReportDelayMax;
}

bool MissedWakeups::waits_for_handler(pid_t thread) const {
    const auto handler = handlers_.find(thread);
    return handler != handlers_.end() && Clock::now() < handler->second.patience_end;
}

bool MissedWakeups::runs_awaited_handler(pid_t thread) const {
    return std::ranges::any_of(handlers_, [&](const auto& one) {
        return one.second.thread == thread && waits_for_handler(one.first);
    });
}

void MissedWakeups::after_handler(pid_t thread) {
    std::erase_if(handlers_, [&](const auto& one) { return one.second.thread == thread; });
}

}  // namespace cinnabar::crash

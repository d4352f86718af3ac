#include "crashkit/trace/signal_routes.hpp"

#include <sys/ptrace.h>
#include <unistd.h>

#include <algorithm>
#include <array>

#include "crashkit/trace/tracee.hpp"

namespace cinnabar::crash {

namespace {

// These come from kill, a terminal or alarm. Others with the same codes belong to one thread, such
// as SIGPIPE and SIGPROF.
bool is_for_process(const siginfo_t& sent) {
    constexpr std::array kSignals{SIGTERM, SIGINT,  SIGHUP,  SIGQUIT,
                                  SIGUSR1, SIGUSR2, SIGALRM, SIGWINCH};
    return (sent.si_code == SI_USER || sent.si_code == SI_KERNEL) &&
           std::ranges::count(kSignals, sent.si_signo) != 0;
}

}  // namespace

bool SignalRoutes::pass_to_main_thread(pid_t thread, int signal) {
    siginfo_t sent = {};
    if (::ptrace(PTRACE_GETSIGINFO, thread, nullptr, &sent) != 0) return false;
    if (sent.si_code == SI_TKILL)
        if (const auto real = passed_.extract({thread, signal}))
            ::ptrace(PTRACE_SETSIGINFO, thread, nullptr, &real.mapped());
    if (!is_for_process(sent)) return false;
    const pid_t main = ancestry_of(thread).process;
    const SignalState state = signal_state_of(main);
    if (main == thread || state.has_ended ||
        (state.handled & ~state.blocked & bit_of_signal(signal)) == 0 ||
        ::tgkill(main, main, signal) != 0)
        return false;
    passed_[{main, signal}] = sent;
    return true;
}

void SignalRoutes::thread_ended(pid_t thread) {
    std::erase_if(passed_, [&](const auto& one) { return one.first.first == thread; });
}

}  // namespace cinnabar::crash

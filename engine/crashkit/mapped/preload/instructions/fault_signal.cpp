#include "crashkit/mapped/preload/instructions/fault_signal.hpp"

#include <poll.h>
#include <pthread.h>
#include <sys/epoll.h>
#include <sys/select.h>
#include <unistd.h>

#include <cerrno>
#include <ctime>

#include "crashkit/mapped/preload/instructions/next_function.hpp"
#include "crashkit/mapped/record/recording_lock.hpp"

namespace cinnabar::crash::preload {

namespace {

FaultHandler fault_handler = nullptr;
// A child of vfork shares these variables, but not the actions of its parent.
std::atomic<pid_t> catching_process = 0;
struct sigaction workload_action = {};

void deliver_to_workload(siginfo_t* signal, ucontext_t* context) {
    const struct sigaction action = workload_action;
    const bool was_sent = signal->si_code <= 0;
    if (action.sa_handler == SIG_IGN && was_sent) return;
    if (action.sa_handler == SIG_DFL || action.sa_handler == SIG_IGN) {
        NEXT_FUNCTION(signal)(SIGSEGV, SIG_DFL);
        if (was_sent) ::raise(SIGSEGV);  // Otherwise the instruction faults again.
        return;
    }
    if ((static_cast<unsigned>(action.sa_flags) & SA_RESETHAND) != 0) workload_action = {};
    sigset_t blocked = {};
    ::sigorset(&blocked, &context->uc_sigmask, &action.sa_mask);
    ::pthread_sigmask(SIG_SETMASK, &blocked, nullptr);
    action.sa_sigaction(SIGSEGV, signal, context);  // The kernel passes all three to any handler.
}

void on_fault_signal(int /*number*/, siginfo_t* signal, void* context) {
    const int error = errno;
    auto* const interrupted = static_cast<ucontext_t*>(context);
    const bool is_handled = signal->si_code > 0 && fault_handler(*signal, *interrupted);
    errno = error;
    if (!is_handled) deliver_to_workload(signal, interrupted);
}

void install_own_action() {
    struct sigaction own = {};
    own.sa_sigaction = on_fault_signal;
    own.sa_flags = SA_SIGINFO | SA_NODEFER | (workload_action.sa_flags & (SA_ONSTACK | SA_RESTART));
    ::sigfillset(&own.sa_mask);
    ::sigdelset(&own.sa_mask, SIGSEGV);
    NEXT_FUNCTION(sigaction)(SIGSEGV, &own, nullptr);
}

int change_action(int number, const struct sigaction* action, struct sigaction* before) {
    struct sigaction wanted = {};
    if (action != nullptr) wanted = *action;
    if (fault_handler != nullptr) ::sigdelset(&wanted.sa_mask, SIGSEGV);
    if (number != SIGSEGV || catching_process != ::getpid())
        return NEXT_FUNCTION(sigaction)(number, action == nullptr ? nullptr : &wanted, before);
    const RecordingLock lock;
    if (before != nullptr) *before = workload_action;
    if (action != nullptr) workload_action = wanted;
    install_own_action();
    return 0;
}

sighandler_t change_fault_handler(sighandler_t handler, unsigned flags) {
    struct sigaction action = {}, before = {};
    action.sa_handler = handler;
    action.sa_flags = static_cast<int>(flags);
    return change_action(SIGSEGV, &action, &before) == 0 ? before.sa_handler : SIG_ERR;
}

// The result may point to `copy`.
const sigset_t* without_faults(const sigset_t* signals, sigset_t& copy) {
    if (signals == nullptr || fault_handler == nullptr) return signals;
    copy = *signals;
    ::sigdelset(&copy, SIGSEGV);
    return &copy;
}

void unblock_faults() {
    sigset_t faults = {};
    ::sigaddset(&faults, SIGSEGV);
    ::pthread_sigmask(SIG_UNBLOCK, &faults, nullptr);
}

// The C library starts the thread of a timer with all signals blocked. The copy of the event is
// never freed, because such a thread may still start after the timer's deletion.
sigevent* with_faults_unblocked(sigevent* event, sigevent& changed) {
    if (event == nullptr || event->sigev_notify != SIGEV_THREAD || fault_handler == nullptr)
        return event;
    changed = *event;
    changed.sigev_value.sival_ptr = new sigevent(*event);
    changed.sigev_notify_function = [](sigval value) {
        const auto* original = static_cast<const sigevent*>(value.sival_ptr);
        unblock_faults();
        original->sigev_notify_function(original->sigev_value);
    };
    return &changed;
}

}  // namespace

uint64_t kernel_mask_without_faults(uint64_t mask) {
    return fault_handler == nullptr ? mask : mask & ~(uint64_t{1} << (SIGSEGV - 1));
}

void set_fault_handler(FaultHandler handler) {
    unblock_faults();  // The process may have inherited a mask.
    fault_handler = handler;
}

void catch_faults() {
    if (catching_process != 0) return;
    NEXT_FUNCTION(sigaction)(SIGSEGV, nullptr, &workload_action);
    catching_process = ::getpid();
    ::pthread_atfork(nullptr, nullptr, [] { catching_process = ::getpid(); });
    install_own_action();
}

}  // namespace cinnabar::crash::preload

using cinnabar::crash::preload::change_action;
using cinnabar::crash::preload::change_fault_handler;
using cinnabar::crash::preload::with_faults_unblocked;
using cinnabar::crash::preload::without_faults;

#pragma GCC visibility push(default)
extern "C" {

int sigaction(int sig, const struct sigaction* act, struct sigaction* oact) noexcept {
    return change_action(sig, act, oact);
}

sighandler_t signal(int sig, sighandler_t handler) noexcept {
    if (sig == SIGSEGV) return change_fault_handler(handler, SA_RESTART);
    return NEXT_FUNCTION(signal)(sig, handler);
}

// It is signal() in strict C.
sighandler_t __sysv_signal(int sig, sighandler_t handler) noexcept {
    if (sig == SIGSEGV) return change_fault_handler(handler, SA_RESETHAND | SA_NODEFER);
    return NEXT_FUNCTION(__sysv_signal)(sig, handler);
}

int sigprocmask(int how, const sigset_t* set, sigset_t* oset) noexcept {
    sigset_t copy = {};
    return NEXT_FUNCTION(sigprocmask)(how, how == SIG_UNBLOCK ? set : without_faults(set, copy),
                                      oset);
}

int pthread_sigmask(int how, const sigset_t* newmask, sigset_t* oldmask) noexcept {
    sigset_t copy = {};
    return NEXT_FUNCTION(pthread_sigmask)(
        how, how == SIG_UNBLOCK ? newmask : without_faults(newmask, copy), oldmask);
}

int sigsuspend(const sigset_t* set) {
    sigset_t copy = {};
    return NEXT_FUNCTION(sigsuspend)(without_faults(set, copy));
}

// NOLINTBEGIN(readability-inconsistent-declaration-parameter-name)
int pthread_attr_setsigmask_np(pthread_attr_t* attributes, const sigset_t* mask) {
    sigset_t copy = {};
    return NEXT_FUNCTION(pthread_attr_setsigmask_np)(attributes, without_faults(mask, copy));
}

// A handler that interrupts one of the next five runs with its mask.
int ppoll(pollfd* files, nfds_t count, const timespec* timeout, const sigset_t* mask) {
    sigset_t copy = {};
    return NEXT_FUNCTION(ppoll)(files, count, timeout, without_faults(mask, copy));
}

// It is ppoll() in a fortified program.
// NOLINTNEXTLINE(bugprone-reserved-identifier,readability-identifier-naming)
int __ppoll_chk(pollfd* files, nfds_t count, const timespec* timeout, const sigset_t* mask,
                size_t bytes) {
    sigset_t copy = {};
    return NEXT_FUNCTION(__ppoll_chk)(files, count, timeout, without_faults(mask, copy), bytes);
}

int pselect(int count, fd_set* readable, fd_set* writable, fd_set* exceptional,
            const timespec* timeout, const sigset_t* mask) {
    sigset_t copy = {};
    return NEXT_FUNCTION(pselect)(count, readable, writable, exceptional, timeout,
                                  without_faults(mask, copy));
}

int epoll_pwait(int poller, epoll_event* events, int count, int timeout, const sigset_t* mask) {
    sigset_t copy = {};
    return NEXT_FUNCTION(epoll_pwait)(poller, events, count, timeout, without_faults(mask, copy));
}

int epoll_pwait2(int poller, epoll_event* events, int count, const timespec* timeout,
                 const sigset_t* mask) {
    sigset_t copy = {};
    return NEXT_FUNCTION(epoll_pwait2)(poller, events, count, timeout, without_faults(mask, copy));
}

int timer_create(clockid_t clock, sigevent* event, timer_t* timer) noexcept {
    sigevent changed = {};
    return NEXT_VERSION(timer_create, "GLIBC_2.3.3")(clock, with_faults_unblocked(event, changed),
                                                     timer);
}
// NOLINTEND(readability-inconsistent-declaration-parameter-name)

}  // extern "C"
#pragma GCC visibility pop

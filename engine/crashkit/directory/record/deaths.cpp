#include "crashkit/directory/record/deaths.hpp"

#include <sys/ptrace.h>
#include <sys/wait.h>

#include <csignal>
#include <cstdint>
#include <cstring>

#include "crashkit/directory/paths.hpp"
#include "crashkit/directory/record/tracee.hpp"

namespace cinnabar::crash::directory {

namespace {

bool is_fault_signal(int signal) {
    return signal == SIGSEGV || signal == SIGBUS || signal == SIGFPE;
}

bool is_fatal_signal(int signal) {
    return is_fault_signal(signal) || signal == SIGABRT || signal == SIGILL || signal == SIGTRAP ||
           signal == SIGSYS;
}

bool is_blocked(pid_t thread, int signal) {
    uint64_t mask = 0;
    return ::ptrace(PTRACE_GETSIGMASK, thread, sizeof mask, &mask) == 0 &&
           (mask >> (signal - 1) & 1) != 0;
}

}  // namespace

bool Death::is_fault() const {
    return is_fault_signal(signal);
}

std::string Death::text() const {
    return ::strsignal(signal) + (program.empty() ? "" : " in " + printable(program));
}

std::string program_of(pid_t thread) {
    return last_name_of(link_target(process_path(thread) + "/exe").value_or(""));
}

void Deaths::before_signal(pid_t thread, int signal) {
    if (!is_fatal_signal(signal)) return;
    Signalled& signalled = signalled_[thread];
    signalled.program = program_of(thread);
    if (is_fault_signal(signal))
        signalled.fault = signal;
    else
        before_exit(thread);
}

// Many servers print a backtrace in the handler of a fault, and then abort or exit. A signal is
// blocked while its handler runs, which tells them from a runtime that has recovered from a fault.
void Deaths::before_exit(pid_t thread) {
    if (const auto known = signalled_.find(thread);
        known != signalled_.end() && known->second.fault != 0)
        known->second.ends_in_handler = is_blocked(thread, known->second.fault);
}

// All threads of a process end with its signal, but only one of them has received it.
void Deaths::thread_ended(pid_t thread, int status) {
    Death death{WIFSIGNALED(status) ? WTERMSIG(status) : 0};
    if (const auto signalled = signalled_.extract(thread)) {
        death.program = signalled.mapped().program;
        if (signalled.mapped().ends_in_handler && status != 0)
            death.signal = signalled.mapped().fault;
    }
    if (!is_fatal_signal(death.signal)) return;
    if (worst_.signal == 0 || (death.is_fault() && !worst_.is_fault()) ||
        (death.signal == worst_.signal && worst_.program.empty()))
        worst_ = death;
}

}  // namespace cinnabar::crash::directory

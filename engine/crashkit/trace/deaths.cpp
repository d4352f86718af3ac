#include "crashkit/trace/deaths.hpp"

#include <sys/ptrace.h>
#include <sys/wait.h>

#include <algorithm>
#include <csignal>
#include <cstdint>
#include <cstring>

#include "crashkit/trace/call_sites.hpp"
#include "crashkit/trace/paths.hpp"
#include "crashkit/trace/tracee.hpp"

namespace cinnabar::crash {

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

uint64_t instruction_address_of(pid_t thread) {
    __ptrace_syscall_info info = {};
    ::ptrace(PTRACE_GET_SYSCALL_INFO, thread, sizeof info, &info);
    return info.instruction_pointer;
}

}  // namespace

bool Death::is_fault() const {
    return is_fault_signal(signal) || has_corrupt_memory;
}

std::string Death::text() const {
    return ::strsignal(signal) + (program.empty() ? "" : " in " + printable(program)) +
           (has_corrupt_memory ? " (corrupt heap or stack)" : "");
}

std::string program_of(pid_t thread) {
    return last_name_of(link_target(process_path(thread) + "/exe").value_or(""));
}

void Deaths::before_signal(pid_t thread, int signal) {
    if (!is_fatal_signal(signal)) return;
    Signalled& signalled = signalled_[thread];
    signalled.program = program_of(thread);
    signalled.signal = signal;
    if (!is_fault_signal(signal)) return before_exit(thread);
    signalled.fault = signal;
    signalled.fault_addresses.insert(instruction_address_of(thread));
}

void Deaths::before_call(const FileCall& call, std::span<const uint64_t, 6> arguments) {
    if (call.verb == Verb::exit) return before_exit(call.thread);
    if (const auto signal = messages_.signal_announced_by(call, arguments))
        announced_.emplace(call.thread, Death{*signal, program_of(call.thread), signal == SIGABRT});
}

// Many servers print a backtrace in the handler of a fault, and then abort or exit. A signal is
// usually blocked while its handler runs, which tells them from a runtime that has recovered from a
// fault. The JVM and the sanitizers leave it unblocked, so their stack has to show it.
void Deaths::before_exit(pid_t thread) {
    const auto known = signalled_.find(thread);
    if (known == signalled_.end() || known->second.fault == 0) return;
    Signalled& signalled = known->second;
    const auto has_faulted = [&](uint64_t at) { return signalled.fault_addresses.contains(at); };
    signalled.ends_in_handler = is_blocked(thread, signalled.fault) ||
                                std::ranges::any_of(interrupted_addresses(thread), has_faulted);
}

// All threads of a process end with its signal, but only one of them has received it.
void Deaths::thread_ended(pid_t thread, int status) {
    Death death{WIFSIGNALED(status) ? WTERMSIG(status) : 0};
    const auto entry = signalled_.extract(thread);
    if (const auto announced = announced_.extract(thread); announced && status != 0)
        return add(announced.mapped());
    const Signalled signalled = entry ? entry.mapped() : Signalled();
    const bool is_of_fault = signalled.ends_in_handler && status != 0;
    if (is_of_fault) death.signal = signalled.fault;
    if (!is_fatal_signal(death.signal)) return;
    if (!is_of_fault && death.signal != signalled.signal) {
        other_ = death;
        return;
    }
    death.program = signalled.program;
    add(death);
}

void Deaths::add(const Death& death) {
    if (std::ranges::count(received_, death) == 0) received_.push_back(death);
}

std::vector<Death> Deaths::all() const {
    return received_.empty() && other_.signal != 0 ? std::vector{other_} : received_;
}

}  // namespace cinnabar::crash

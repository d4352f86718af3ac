#include "child.hpp"

#include <execinfo.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#include <array>
#include <atomic>
#include <chrono>
#include <csignal>
#include <cstdio>
#include <cstdlib>
#include <cstring>
#include <system_error>
#include <thread>

namespace cinnabar::disk_faults {

// Only the first thread that fails fills this in.
struct ChildReport {
    std::atomic<bool> is_taken;
    std::array<char, 2000> problem;
    std::array<void*, 16> stack;
    int stack_depth;
};

namespace {

constexpr std::chrono::seconds kHangAfter{60};

ChildReport* own_report = nullptr;

void take_report() {
    if (!own_report->is_taken.exchange(true)) return;
    for (;;) ::pause();
}

void record_stack_and_die(int signal) {
    take_report();
    own_report->stack_depth =
        ::backtrace(own_report->stack.data(), static_cast<int>(own_report->stack.size()));
    std::ignore = std::signal(signal, SIG_DFL);
    std::ignore = std::raise(signal);
}

[[noreturn]] void run_as_child(ChildReport& report, const std::function<void()>& work) {
    own_report = &report;
    ::prctl(PR_SET_PDEATHSIG, SIGKILL);
    const rlimit no_core = {};
    ::setrlimit(RLIMIT_CORE, &no_core);
    ::backtrace(report.stack.data(), 1);  // The first call loads a library, which a handler cannot.
    for (const int signal : {SIGBUS, SIGSEGV, SIGABRT})
        std::ignore = std::signal(signal, record_stack_and_die);
    try {
        work();
    } catch (const std::exception& error) {
        fail_child(std::string("exception: ") + error.what());
    }
    ::_exit(0);
}

// A child has the addresses of its parent. addr2line turns these lines into functions.
std::string stack_of(const ChildReport& report) {
    constexpr int kFramesOfHandler = 2;
    char** const names = ::backtrace_symbols(report.stack.data(), report.stack_depth);
    std::string text;
    for (int frame = kFramesOfHandler; names != nullptr && frame < report.stack_depth; ++frame)
        text += std::string("\n    ") + names[frame];
    std::free(static_cast<void*>(names));
    return text;
}

}  // namespace

Child::Child(std::string name, const std::function<void()>& work)
    : name_(std::move(name)), pid_(::fork()) {
    if (pid_ < 0) throw std::system_error(errno, std::generic_category(), "fork");
    if (pid_ == 0) run_as_child(*report_, work);
}

Child::~Child() {
    if (pid_ != 0) kill();
}

void Child::kill() {
    ::kill(pid_, SIGKILL);
    ::waitpid(pid_, &status_, 0);
    pid_ = 0;
}

void Child::wait_until(const std::function<bool()>& condition) {
    const auto deadline = std::chrono::steady_clock::now() + kHangAfter;
    while (pid_ != 0 && !condition()) {
        if (::waitpid(pid_, &status_, WNOHANG) == pid_) {
            pid_ = 0;
        } else if (std::chrono::steady_clock::now() > deadline) {
            has_hung_ = true;
            kill();
        } else {
            std::this_thread::sleep_for(std::chrono::microseconds(500));
        }
    }
}

std::string Child::finish() {
    wait_until([] { return false; });
    if (has_hung_) return name_ + ": hangs\n";
    if (WIFSIGNALED(status_))
        return name_ + ": SIG" + ::sigabbrev_np(WTERMSIG(status_)) + stack_of(*report_) + "\n";
    if (report_->is_taken) return name_ + ": " + report_->problem.data() + "\n";
    if (status_ != 0) return name_ + ": exit code " + std::to_string(WEXITSTATUS(status_)) + "\n";
    return {};
}

void fail_child(const std::string& problem) {
    take_report();
    problem.copy(own_report->problem.data(), own_report->problem.size() - 1);
    ::_exit(1);
}

void fail_child(const std::string& action, const Error& error) {
    fail_child(action + " returns " + std::string(name_of(error.code)) + ": " + error.message);
}

}  // namespace cinnabar::disk_faults

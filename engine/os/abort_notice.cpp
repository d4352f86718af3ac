#include "os/abort_notice.hpp"

#include <unistd.h>

#include <csignal>
#include <tuple>
#include <utility>

namespace cinnabar::os {

namespace {

struct sigaction action_before_notice = {};
constinit thread_local const std::string* notice_of_thread = nullptr;

// The signal that this raises arrives when it returns.
void print_notice(int number) {
    if (notice_of_thread != nullptr)
        std::ignore = ::write(STDERR_FILENO, notice_of_thread->data(), notice_of_thread->size());
    ::sigaction(number, &action_before_notice, nullptr);
    std::ignore = ::raise(number);
}

}  // namespace

AbortNotice::AbortNotice(std::string line) : line_(std::move(line)) {
    notice_of_thread = &line_;
    struct sigaction action = {};
    action.sa_handler = print_notice;
    ::sigaction(SIGABRT, &action, &action_before_notice);
}

// Another thread may have installed a handler meanwhile, and that one stays.
AbortNotice::~AbortNotice() {
    struct sigaction found = {};
    ::sigaction(SIGABRT, &action_before_notice, &found);
    if (found.sa_handler != print_notice) ::sigaction(SIGABRT, &found, nullptr);
    notice_of_thread = nullptr;
}

}  // namespace cinnabar::os

#include "os/interruption.hpp"

#include <atomic>
#include <cerrno>
#include <cstring>

namespace cinnabar::os {

namespace {

std::atomic<int> the_signal = 0, signal_count = 0;
std::atomic<pid_t> forwarded_to = 0;

void forward_signal() {
    const int saved = errno;
    if (const pid_t child = forwarded_to; child > 0 && the_signal != 0) ::kill(child, SIGTERM);
    errno = saved;
}

}  // namespace

Interruption::Interruption() {
    struct sigaction handler = {};
    handler.sa_handler = [](int number) {
        the_signal = number;
        ++signal_count;
        forward_signal();
    };
    handler.sa_flags = 0;  // without SA_RESTART: nothing waits on
    for (size_t i = 0; i < kSignals.size(); ++i) {
        ::sigaction(kSignals[i], nullptr, &before_[i]);
        if (before_[i].sa_handler != SIG_IGN) ::sigaction(kSignals[i], &handler, nullptr);
    }
}

Interruption::~Interruption() {
    for (size_t i = 0; i < kSignals.size(); ++i) ::sigaction(kSignals[i], &before_[i], nullptr);
    if (has_come()) ::raise(the_signal);
}

bool Interruption::has_come() {
    return the_signal != 0;
}

int Interruption::signals_so_far() {
    return signal_count;
}

void Interruption::forward_to(pid_t child) {
    forwarded_to = child;
    forward_signal();
}

std::string Interruption::text() {
    return std::string("interrupted by a signal (") + ::strsignal(the_signal) + ")";
}

}  // namespace cinnabar::os

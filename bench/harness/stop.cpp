#include "harness/stop.hpp"

#include <atomic>
#include <string>

#include "harness/errors.hpp"

namespace cinnabar::bench {

namespace {

std::atomic<int> signal_that_came = 0;
int guards = 0;

void note_signal(int number) {
    signal_that_came = number;
}

}  // namespace

StopBySignal::StopBySignal() {
    ++guards;
    struct sigaction noted = {};
    noted.sa_handler = note_signal;
    for (size_t i = 0; i < kSignals.size(); ++i) {
        ::sigaction(kSignals[i], nullptr, &before_[i]);
        if (before_[i].sa_handler != SIG_IGN) ::sigaction(kSignals[i], &noted, nullptr);
    }
}

StopBySignal::~StopBySignal() {
    for (size_t i = 0; i < kSignals.size(); ++i) ::sigaction(kSignals[i], &before_[i], nullptr);
    if (--guards == 0) signal_that_came = 0;
}

bool is_stopped() {
    return signal_that_came != 0;
}

void throw_if_stopped() {
    if (!is_stopped()) return;
    throw_error(Errc::failed, "stopped by signal " + std::to_string(signal_that_came) +
                                  "; the files of the run are removed");
}

}  // namespace cinnabar::bench

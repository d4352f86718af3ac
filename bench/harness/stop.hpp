// SIGINT, SIGTERM and SIGHUP end a run before its next slice, so that it can remove its files. A
// signal that was ignored stays ignored.
#pragma once

#include <array>
#include <csignal>

namespace cinnabar::bench {

// They may nest. A signal counts until the outermost one is destroyed.
class StopBySignal {
  public:
    StopBySignal();
    StopBySignal(const StopBySignal&) = delete;
    StopBySignal& operator=(const StopBySignal&) = delete;
    ~StopBySignal();

  private:
    static constexpr std::array kSignals = {SIGINT, SIGTERM, SIGHUP};
    std::array<struct sigaction, kSignals.size()> before_ = {};
};

bool is_stopped();
// Throws the error `failed` once a signal has arrived.
void throw_if_stopped();

}  // namespace cinnabar::bench

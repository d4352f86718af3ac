#include "node/operator/reporter.hpp"

#include <cstdio>

#include "base/escape.hpp"
#include "base/program_signals.hpp"

namespace cinnabar::node {

void Reporter::alarm(const std::string& text) {
    ++alarms_;
    const ProgramSignals for_its_children;
    if (options_.on_alarm) return options_.on_alarm(text);
    // The text may quote a participant or another node, and must not control a terminal.
    const std::string line = "cinnabar: alarm: " + inert(text) + "\n";
    (void)std::fputs(line.c_str(), stderr);
}

}  // namespace cinnabar::node

#include "atomic/leftovers.hpp"

#include <cerrno>
#include <chrono>
#include <system_error>
#include <thread>

#include "base/escape.hpp"
#include "base/throwing.hpp"
#include "os/interruption.hpp"

namespace cinnabar::tool {

// An emulator of another processor may lack the call.
void require_orphans(const os::LeftoverProcesses& processes,
                     const std::function<void(const std::string&)>& say) {
    if (processes.refusal() == 0) return;
    const std::string what = "cannot tell whether the command leaves processes running (prctl: " +
                             std::generic_category().message(processes.refusal()) + ")";
    if (processes.refusal() == EINVAL)
        return say("warning: " + what + "; their changes would be lost");
    throw_error(Errc::io, what + ", so it was not started: allow PR_SET_CHILD_SUBREAPER");
}

void wait_for(const os::LeftoverProcesses& processes) {
    const auto deadline = std::chrono::steady_clock::now() + std::chrono::seconds(5);
    while (!os::Interruption::has_come()) {
        std::string names;
        for (const auto& [pid, name] : processes.running())
            names += " " + std::to_string(pid) + " " + in_quotes(name);
        if (os::LeftoverProcesses::has_hidden()) names = " /proc does not show which";
        if (names.empty()) return;
        if (std::chrono::steady_clock::now() > deadline)
            throw_error(Errc::aborted,
                        "the command has left processes running, whose changes would be "
                        "lost:" +
                            names +
                            "; nothing was committed: make it wait for "
                            "them, or start them outside cinnabar atomic");
        std::this_thread::sleep_for(std::chrono::milliseconds(10));
    }
}

}  // namespace cinnabar::tool

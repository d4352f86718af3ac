// The log of `cinnabar serve`, on standard error. Any thread may write to it.
#pragma once

#include <spdlog/logger.h>

namespace cinnabar::tool {

// If standard error is systemd's journal, each line has its priority in place of the time.
spdlog::logger& journal();

// If standard error is the journal, all else that is printed to `stderr` gets the priority of an
// error from now on. Those are usage errors, the error that ends the program, and failed checks.
// Call it before any thread starts.
void mark_other_lines_as_errors();

}  // namespace cinnabar::tool

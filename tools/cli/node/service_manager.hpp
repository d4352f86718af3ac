// Tells systemd, or another manager that sets NOTIFY_SOCKET, about the state of `cinnabar serve`.
// Without that variable these functions do nothing. A failure is only logged.
#pragma once

#include <chrono>
#include <string>

namespace cinnabar::tool {

// `status` is the line that `systemctl status` shows.
void notify_ready(const std::string& status);
// notify_ready() ends the reload.
void notify_reloading();
// The manager waits at least for `time` before it kills the process.
void notify_stopping(const std::string& status, std::chrono::microseconds time);

}  // namespace cinnabar::tool

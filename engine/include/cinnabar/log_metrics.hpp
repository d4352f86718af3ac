// What monitoring needs of a Log or a RaftLog. reference/METRICS.md lists the metrics and has
// alert rules. metrics.hpp serves them over HTTP, and has those of a node.
//
// Threads. Any thread may call these functions, but not while the log is being closed, moved or
// destroyed. Ownership. They return copies, and keep nothing of the log. Errors: none.
#pragma once

#include <chrono>
#include <string>

#include "cinnabar/log.hpp"
#include "cinnabar/status.hpp"

namespace cinnabar {

class RaftLog;

// A sync is the system call with which a log in the page domain forces, and it serves all waiting
// writers. For a mirrored pool it covers both files. A log on persistent memory, emulated or not,
// makes no sync and reads no clock. A read-only log makes no sync either.
struct SyncStatus {
    Durations ended = {};                 // The syncs since the open, including failed ones.
    std::chrono::nanoseconds running{0};  // How long the present sync has taken; 0 if none runs.
    // A sync has failed, the log is closed, or this is a child process after fork.
    bool has_failed = false;
};

// It takes no lock, so it returns while the disk hangs.
SyncStatus sync_status(const Log& log);

// These return the metrics in Prometheus's text format. They wait for a sync that prepares
// segments.
std::string metrics_text(const Log& log);
std::string metrics_text(const RaftLog& raft);

}  // namespace cinnabar

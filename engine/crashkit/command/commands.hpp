// What `cinnabar crash run` runs as the workload and as the recovery, and how it judges the latter.
// The modes --file and --dir know the program under test only through this.
#pragma once

#include <chrono>
#include <memory>
#include <string>
#include <string_view>

#include "crashkit/command/launcher.hpp"
#include "crashkit/command/request.hpp"
#include "crashkit/explain/order.hpp"

namespace cinnabar::crash::command {

// How the process of a recovery has ended.
struct RecoveryOutput {
    bool is_signal = false;
    int number = 0;  // The exit code or the signal.
    std::string_view said;
};

class Commands {
  public:
    virtual ~Commands() = default;

    // These three run in a child, and do not return. What the workload writes to its standard
    // output is acknowledged. The descriptor `input` has that output up to the crash.
    virtual void become_workload() const = 0;
    virtual void become_recovery(const std::string& image, int input, int output) const = 0;
    // The part of a recovery that may be crashed, and then be run again.
    virtual void become_repair(const std::string& image, int input, int output) const = 0;

    // If so, a recovery does more than its repair, and cannot run twice on one image.
    virtual bool recovery_continues_workload() const = 0;
    // What a recovery may take beyond the user's limit.
    virtual std::chrono::milliseconds time_for_workload() const = 0;
    virtual size_t said_bytes_max() const = 0;
    // Two recoveries of one image must have the same.
    virtual std::string digest_of(const RecoveryOutput& output) const = 0;
    // Errors: io, invalid_argument (there can be no verdict).
    virtual Result<RecoveryEnd> judge(const RecoveryOutput& output, std::string_view printed) = 0;
    // What a line of the workload's output promises.
    virtual explain::Deadline promise_of(const std::string& line) const = 0;
    // Of the recoveries that this process has judged.
    virtual void add_remarks(Report& report) const = 0;
};

// The user's workload and --recover-cmd, or the program that gets --operations. In the second case
// it runs that program without a crash, so the tested path must still have its initial content. The
// request outlives the result. Errors: invalid_argument (there can be no verdict), not_found, io.
Result<std::unique_ptr<Commands>> commands_of(const RunRequest& request);

}  // namespace cinnabar::crash::command

// The code under test: functions for the library, and commands for the command line.
#pragma once

#include <cstddef>
#include <optional>
#include <string>
#include <string_view>

#include "cinnabar/crash_directory.hpp"
#include "crashkit/search/findings.hpp"
#include "crashkit/sim/trace.hpp"
#include "crashkit/trace/tracer.hpp"

namespace cinnabar::crash::directory {

// What one line of the workload's output means.
struct OutputLine {
    sim::Trace::Kind kind = sim::Trace::Kind::print;  // or begin, or acknowledge
    std::string label;
    std::optional<explain::Deadline> promise = {};
};

class Subject {
  public:
    virtual ~Subject() = default;

    // These two run in traced children, write to the descriptor `output`, and return an exit code.
    // A workload that is restarted has printed something before.
    virtual int work(std::string_view printed, int output) = 0;
    virtual int recover(const std::string& image, std::string_view printed, int output) = 0;
    // It runs likewise, and is the part of a recovery that is itself crashed.
    virtual int repair(const std::string& image, std::string_view printed, int output) {
        return recover(image, printed, output);
    }
    // If it does not, the result of one recovery serves all crash points with the same state.
    virtual bool recovery_reads_output() const = 0;

    // Of a recovery that has ended by itself, after the workload had printed `printed`. It may
    // throw Error.
    virtual Verdict judge(Ending ending, const std::string& said, std::string_view printed) = 0;
    virtual OutputLine meaning_of(std::string_view line) const = 0;
    // Adds what the workload's whole output says about the workload itself.
    virtual void complete(std::string_view printed, Report& report) const = 0;
    // How a page shows the replay token of the violation with this index.
    virtual std::string replay_text(const std::string& token, size_t index) const = 0;
};

// run_directory for any subject.
Result<Report> run_subject(const std::string& directory, Subject& subject,
                           const DirectoryOptions& options);

}  // namespace cinnabar::crash::directory

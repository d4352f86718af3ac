// Runs bulk work on oneTBB, with as many threads as --jobs asks for and the system gives.
#pragma once

#include <CLI/CLI.hpp>
#include <optional>

#include "cinnabar/bulk.hpp"
#include "os/interruption.hpp"

namespace cinnabar::tool {

// `jobs` stays 0 if the option is not given, which means one for each usable core.
void add_jobs_option(CLI::App& app, uint32_t& jobs);

// Calls `body` for each item on up to `jobs` threads. The calls begin in the order of the items.
void for_each_item(uint32_t jobs, size_t items, const std::function<void(size_t)>& body);

// Runs the library's jobs as pipelines, and shows their progress if standard error is a terminal.
// From the first job on, a signal stops the work, so that the library removes an unfinished file.
// The destructor then ends the program by that signal.
class Pipelines {
  public:
    enum class Signals : uint8_t { stop_work, leave_alone };

    explicit Pipelines(uint32_t jobs, Signals signals = Signals::stop_work)
        : jobs_(jobs), signals_(signals) {}
    BulkRunner runner() {
        return [this](const BulkJob& job) { run(job); };
    }

  private:
    void run(const BulkJob& job);

    const uint32_t jobs_;
    const Signals signals_;
    std::optional<os::Interruption> interruption_;
};

}  // namespace cinnabar::tool

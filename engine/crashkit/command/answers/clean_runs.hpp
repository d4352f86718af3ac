// Runs of a program without a crash, each on a new copy of its initial data. They give the answers
// that are allowed after a crash. Each is made when it is first needed.
//
// Its functions throw Error.
#pragma once

#include <chrono>
#include <map>
#include <optional>
#include <string>
#include <utility>

#include "crashkit/command/answers/program.hpp"
#include "crashkit/command/answers/script.hpp"

namespace cinnabar::crash::command {

class CleanRuns {
  public:
    // A run gets the whole script, or leaves out the operation with this index.
    using Skipped = std::optional<size_t>;

    // It copies `tested`, which need not exist, into `folder`, and owns that folder. The program
    // and the script outlive it.
    CleanRuns(const Program& program, const Script& script, const std::string& tested,
              std::string folder, std::chrono::milliseconds time_max);
    CleanRuns(const CleanRuns&) = delete;
    CleanRuns& operator=(const CleanRuns&) = delete;
    ~CleanRuns();

    // Zeros are no data, since a new pool may be made of them.
    bool has_initial_data() const { return has_initial_data_; }
    void limit_time(std::chrono::milliseconds time_max) { time_max_ = time_max; }

    // These two are not remembered. The second uses the data that the last run has left.
    Answers run(std::string_view input);
    Answers restart(std::string_view input);

    // The result stays valid until the next call with another operation.
    const Answers& whole(Skipped skipped = {});
    // The lines from `index` on, after a clean exit and a restart. It is not remembered.
    Answers restarted(size_t index, Skipped skipped);
    // Where the answer to the script's line `index` begins in the output of whole(). It is too
    // large if that answer begins like what the program prints at its end.
    size_t offset_of(size_t index, Skipped skipped = {});
    // The line of the script that gets the answer at this offset. It is the script's size for what
    // the program prints at its end.
    size_t index_at(size_t offset, Skipped skipped = {});

  private:
    std::string initial() const { return folder_ + "/initial/" + name_; }
    std::string copy() const { return folder_ + "/copy/" + name_; }

    const Program& program_;
    const Script& script_;
    const std::string tested_;
    const std::string folder_;
    const std::string name_;  // The last part of the tested path.
    std::chrono::milliseconds time_max_;
    bool has_initial_data_ = false;
    std::optional<Answers> with_all_;
    std::map<size_t, Answers> without_;
    size_t bytes_without_ = 0;  // Of the outputs in `without_`.
    std::map<std::pair<size_t, Skipped>, size_t> offsets_;
};

}  // namespace cinnabar::crash::command

// What all parts of one directory test share.
#pragma once

#include <algorithm>
#include <functional>
#include <string>
#include <vector>

#include "cinnabar/crash_directory.hpp"
#include "crashkit/directory/model/recording.hpp"
#include "crashkit/directory/search/accepted.hpp"
#include "crashkit/search/tracing_remarks.hpp"
#include "crashkit/trace/tracer.hpp"

namespace cinnabar::crash::directory {

// Thrown when the caller has asked the run to end.
struct Stopped {};

// Whether the workload runs again after its first run, in the tested directory.
inline bool reruns_workload(const DirectoryOptions& options) {
    return options.failing_calls.any() || options.failing_calls.restarts;
}

// All paths are absolute and without links.
struct Places {
    std::string directory;
    std::string work;  // An empty directory for the images that are recovered.
};

struct Context {
    const Places& places;
    const DirectoryOptions& options;
    const AcceptedCauses accepted_causes{options.accepted};
    Tracer tracer = {};
    // Polled often. If it returns false, the run ends.
    std::function<bool()> goes_on = {};
    // It gives the progress in words. Whatever it refers to must exist while goes_on is polled.
    std::function<std::string()> progress = {};
    std::vector<Remark> remarks = {};
    // What the searches have found. A later search adds only new causes.
    std::vector<Violation> violations = {};
    std::vector<Violation> accepted = {};
    bool has_outside_checker = false;
    // Each run of the workload reads standard input from here, unless that is negative.
    off_t input_at = ::lseek(STDIN_FILENO, 0, SEEK_CUR);

    // Only the first example of a rule is kept.
    void remark(const std::string& rule, const std::string& example = "") {
        for (const Remark& known : remarks)
            if (known.rule == rule) return;
        remarks.push_back({rule, example, 1});
    }
    // An error has no remarks. This is for the message of one that a stray signal may have caused.
    std::string possible_harm() const {
        const bool is_remarked =
            std::ranges::count(remarks, kInterruptedWaitRemark, &Remark::rule) != 0;
        return is_remarked ? std::string("; ") + kInterruptedWaitRemark : "";
    }
    void remark_on_limits_of(const Recording& recording) {
        for (const auto& [limit, example] : recording.limits) remark(text_of(limit), example);
    }
};

}  // namespace cinnabar::crash::directory

// One directory test from start to end: record, search, try fixes, and write the violations' files.
#pragma once

#include <functional>
#include <string>

#include "crashkit/directory/subject.hpp"

namespace cinnabar::crash::directory {

inline constexpr const char* kRecordingFile = "cinnabar-recording";

// All paths are absolute and without links.
struct Places {
    std::string directory;
    std::string work;  // An empty directory for the image that is recovered.
};

// Polled often, with a function that gives the progress in words. It returns false to end the run.
using GoesOn = std::function<bool(const std::function<std::string()>& progress)>;

// The calling process must suit a Tracer. Throws Failed.
Report run_here(const Places& places, Subject& subject, const DirectoryOptions& options,
                const GoesOn& goes_on);

}  // namespace cinnabar::crash::directory

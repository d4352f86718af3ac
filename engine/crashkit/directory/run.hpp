// One directory test from start to end: record the workload and search it, then crash its
// recoveries, then make its calls fail. Each stage runs only if the earlier ones are clean.
#pragma once

#include <functional>
#include <string>

#include "crashkit/directory/context.hpp"
#include "crashkit/directory/subject.hpp"

namespace cinnabar::crash::directory {

// Polled often, with a function that gives the progress in words. It returns false to end the run.
using GoesOn = std::function<bool(const std::function<std::string()>& progress)>;

// The calling process must suit a Tracer. Throws Failed.
Report run_here(const Places& places, Subject& subject, const DirectoryOptions& options,
                const GoesOn& goes_on);

}  // namespace cinnabar::crash::directory

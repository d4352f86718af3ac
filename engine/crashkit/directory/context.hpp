// What all parts of one directory test share.
#pragma once

#include <functional>
#include <string>
#include <vector>

#include "cinnabar/crash_directory.hpp"
#include "crashkit/directory/record/tracer.hpp"

namespace cinnabar::crash::directory {

// Thrown when the caller has asked the run to end.
struct Stopped {};

// All paths are absolute and without links.
struct Places {
    std::string directory;
    std::string work;  // An empty directory for the images that are recovered.
};

struct Context {
    const Places& places;
    const DirectoryOptions& options;
    Tracer tracer = {};
    // Polled often. If it returns false, the run ends.
    std::function<bool()> goes_on = {};
    // It gives the progress in words. Whatever it refers to must exist while goes_on is polled.
    std::function<std::string()> progress = {};
    std::vector<Remark> remarks = {};

    void remark(const std::string& rule) {
        for (const Remark& known : remarks)
            if (known.rule == rule) return;
        remarks.push_back({rule, "", 1});
    }
};

}  // namespace cinnabar::crash::directory

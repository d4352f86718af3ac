// The content of a violation's page: one row for each file and directory, and the calls over time.
#pragma once

#include "crashkit/directory/model/crash_point.hpp"
#include "crashkit/directory/subject.hpp"
#include "crashkit/explain/finding.hpp"
#include "crashkit/sim/trace.hpp"

namespace cinnabar::crash::directory {

struct PageContent {
    explain::Finding finding;
    sim::Trace trace;
};

// The crash point's image must be the one that the finding describes.
PageContent page_content(const Timeline& timeline, const CrashPoint& point,
                         const explain::Finding& finding, const Subject& subject);

}  // namespace cinnabar::crash::directory

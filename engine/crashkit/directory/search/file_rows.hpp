// The content of a violation's page: one row for each file and directory, and the calls over time.
#pragma once

#include "crashkit/directory/model/crash_point.hpp"
#include "crashkit/directory/subject.hpp"

namespace cinnabar::crash::directory {

// The crash point's image must be the one that the explanation describes.
void add_page(const Timeline& timeline, const CrashPoint& point, const Subject& subject,
              Explanation& explanation);

}  // namespace cinnabar::crash::directory

// The archived segments in a backup's folder that are newer than the point that is being restored.
//
// Each stream is archived when it is released, so the archive's streams do not end at one moment.
// Any prefix of a pool's only stream is a state that a crash could have left. Errors are thrown.
#pragma once

#include "backup/point.hpp"
#include "log/backup/survey.hpp"

namespace cinnabar::backup {

// Continues the survey of `point` with those segments, as far as the result is consistent. Adds a
// note to the survey for what it adds and for what it leaves out, and sets the report's counts.
void add_newer_segments(const Folder& folder, const Listing& listing, const PoolState& point,
                        const pool::Space& old, const RestorePointOptions& options,
                        log::PoolSurvey& survey, RestorePointReport& report);

}  // namespace cinnabar::backup

// Continues the survey of a backup with the segments of an archive.
#pragma once

#include "cinnabar/copy.hpp"
#include "log/backup/survey.hpp"

namespace cinnabar::log {

// Errors: as restore_pool.
Result<void> continue_from_archive(const pool::Space& backup, const std::filesystem::path& folder,
                                   const RestoreOptions& options, PoolSurvey& survey);

}  // namespace cinnabar::log

// A simulated pool with a mirror. The checks return what is wrong, or nothing.
#pragma once

#include <memory>
#include <string>

#include "verify/log/life.hpp"

namespace cinnabar::trials {

// A Life::Opener. It reconciles the two files as pool::reconcile does, and then recovers.
Result<std::shared_ptr<log::WritableEngine>> open_mirrored(Life& life,
                                                           const log::EngineOptions& options,
                                                           OpenReport& report);

// Before a recovery: either file alone has everything that was acknowledged.
std::string check_each_file(Life& life, const History& history);

// After a recovery: neither file has a frame, or a byte after the end of the log, that the other
// lacks.
std::string check_equal_files(Life& life);

}  // namespace cinnabar::trials

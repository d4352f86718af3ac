// A process that leaves by _exit, as every Go program does, runs no exit handler. So the preloaded
// library cannot end its recording, and the process that traces it does that.
#pragma once

#include <string>

#include "os/file.hpp"

namespace cinnabar::crash::command {

// Returns the encoded events that are missing: the last stores to `tested`, and the end. The
// process has exited, and nothing has changed the file since. The result is empty if the recording
// has a problem, or if the file has changed its size or has been replaced at `tested`'s path.
std::string missing_end_of(const std::string& recording_path, const os::File& tested);

}  // namespace cinnabar::crash::command

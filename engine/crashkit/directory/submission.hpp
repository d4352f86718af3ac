// Linux AIO. The tracer waits for the writes and syncs of each io_submit before any other traced
// call begins, so they can be recorded like synchronous calls.
#pragma once

#include <cstdint>

#include "crashkit/directory/file_call.hpp"

namespace cinnabar::crash::directory {

// Where the next completion of the call's context will be stored. Ask before the call runs.
uint32_t next_completion(const FileCall& submission);

// The kernel has accepted so many parts. Waits for the writes and syncs among them, and keeps only
// those that have succeeded, each write with its length. Throws NotModelled if one does not end.
void await_parts(FileCall& submission, uint64_t accepted, uint32_t first_completion);

}  // namespace cinnabar::crash::directory

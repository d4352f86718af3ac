// The limits of a directory test that a run can meet. Its report has a remark for each one that it
// has met. reference/CRASH_DIRECTORY_RULES.md explains them.
#pragma once

#include <cstdint>
#include <string>

namespace cinnabar::crash::directory {

enum class Limit : uint8_t {
    // The processes.
    privileges,
    leak_sanitizer,
    other_root,
    schedule,
    // Replies.
    reply_between_threads,
    reply_in_shared_memory,
    sockets_as_one,
    // Files.
    outside_file,
    outward_link,
    stores,
    attributes,
    sizes_of_append,
    eventfd,
    // Failing calls.
    asynchronous_failures,
    later_failures,
    preallocated_file,
    failed_syncfs,
    failed_directory_sync,
    stores_after_failure,
    // Recoveries and reports.
    outside_process,
    source_lines,
};

// The rule of its remark. It begins with "limit: ".
std::string text_of(Limit limit);

}  // namespace cinnabar::crash::directory

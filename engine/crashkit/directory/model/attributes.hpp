// What a program can observe of a file beside its name and content, and access to files whose
// permissions keep their own owner out.
#pragma once

#include <sys/stat.h>

#include <cstdint>
#include <map>
#include <set>
#include <string>

#include "crashkit/trace/unlocked.hpp"

namespace cinnabar::crash::directory {

struct Attributes {
    uint32_t mode = 0;  // with the file's type
    uint32_t owner = 0;
    uint32_t group = 0;
    uint64_t device = 0;                          // of a special file
    int64_t modified = 0;                         // in nanoseconds
    std::map<std::string, std::string> extended;  // They include the access control lists.

    friend bool operator==(const Attributes&, const Attributes&) = default;
};

int64_t modification_time(const struct stat& status);
// `status` is that of the file at the path.
Attributes attributes_at(const std::string& path, const struct stat& status);
// Follows no link at the end of the path. Names in `refused` what the system does not allow.
void set_attributes(const std::string& path, const Attributes& attributes,
                    std::set<std::string>& refused);

}  // namespace cinnabar::crash::directory

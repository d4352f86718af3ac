// What a regular file or a directory has besides its bytes and names: metadata, holes and writers.
// Errors are thrown.
#pragma once

#include <map>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "os/folder.hpp"

namespace cinnabar::services {

inline constexpr const char* kAccessAcl = "system.posix_acl_access";
inline constexpr const char* kDefaultAcl = "system.posix_acl_default";
inline constexpr const char* kCapabilities = "security.capability";

// The order is the one in which they can be set.
using Attributes = std::map<std::string, std::string, std::greater<>>;

struct Metadata {
    uint32_t mode = 0, owner = 0, group = 0;
    uint32_t flags = 0;     // Those of chattr's A, d, D and S.
    Attributes attributes;  // The extended attributes, which include ACLs.
    timespec accessed = {0, UTIME_OMIT}, modified = {0, UTIME_OMIT};

    bool equals_but_for_times(const Metadata& other) const;
    bool has_same_modification_time(const Metadata& other) const;
    void omit_times() { accessed = modified = {0, UTIME_OMIT}; }

    // The stored form is a record of state_format.hpp without locks. Its first field has the eight
    // numbers in decimal, and the others are the names and values of the attributes.
    std::string encode() const;
    static std::optional<Metadata> decode(std::string_view stored);
};

Metadata metadata_of(const os::OpenFile& file);
// Sets all that it can, and returns the first failure. `shown` names the file in the message.
Result<void> set_metadata(const os::OpenFile& file, const Metadata& wanted, std::string_view shown);

// These do not follow a symbolic link.
Attributes attributes_at(const std::string& path);
void set_attributes_at(const std::string& path, const Attributes& wanted);

// The begin and the end of each range between holes.
using DataRanges = std::vector<std::pair<uint64_t, uint64_t>>;
DataRanges data_ranges_of(const os::OpenFile& file);
// Returns whether the file has blocks for its whole size, as after fallocate.
bool is_allocated(const os::OpenFile& file);
// The space that fallocate has reserved after the end of the file.
uint64_t bytes_reserved_after_end(const os::OpenFile& file);
// Gives an empty file the content, the holes and the reserved space of another. Returns the size.
uint64_t copy_with_holes(const os::OpenFile& from, const os::OpenFile& to);

// Whether a process has the file open or mapped for writing. `file` is open read-only. The kernel
// tells only root and the file's owner, and not on a network file system. Any other failure to tell
// is thrown.
enum class Writer { none, present, unknown };
Writer writer_of(const os::OpenFile& file);
// Takes the result of opening the file, and throws `locked` if a writer is present. It also throws
// the error of the open, unless the file is gone or this user may not read it.
Writer require_no_writer(const Result<os::OpenFile>& file);

}  // namespace cinnabar::services

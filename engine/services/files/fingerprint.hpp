// What an entry of the folder was at the vote, so that a later commit can tell whether another
// program has changed it since. Errors are thrown.
//
// A copied or restored folder has other inodes, and perhaps other owners and times. An entry that
// is not the same inode is therefore compared by its content alone.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "services/files/inode.hpp"

namespace cinnabar::services {

class Fingerprint {
  public:
    // That of a name that does not exist.
    Fingerprint() = default;
    // Reads the content if it fits into `budget_bytes`, and takes it from there. Otherwise the size
    // and the modification time stand for the content.
    Fingerprint(const os::OpenFile& directory, const std::string& name, uint64_t& budget_bytes);

    // The stored form is the nine members in decimal, each after a space.
    std::string encode() const;
    static std::optional<Fingerprint> decode(std::string_view stored);

    // These take an entry that exists.
    bool has_same_content(const os::OpenFile& directory, const std::string& name) const;
    bool has_same_metadata(const os::OpenFile& directory, const std::string& name) const;
    bool has_same_size_and_time(const struct statx& now) const;
    // Times do not count.
    bool had_metadata(const Metadata& metadata) const;
    bool had_writer() const { return had_writer_ != 0; }

  private:
    // Times are in nanoseconds. Digests are FNV-1a, or 0 if the entry was not read.
    uint64_t type_ = 0, inode_ = 0, born_ = 0, changed_ = 0, modified_ = 0, bytes_ = 0;
    uint64_t content_digest_ = 0, metadata_digest_ = 0, had_writer_ = 0;
};

// For a plan without fingerprints: whether the times show that the entry was written after it.
bool is_written_after(const os::OpenFile& plan, const os::OpenFile& directory,
                      const std::string& name);

}  // namespace cinnabar::services

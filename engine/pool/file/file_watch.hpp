// Notices that an open pool's file was removed, replaced or overwritten. The pool's lock is
// advisory, so rm, mv and cp ignore it. Any thread may call the checks.
#pragma once

#include <atomic>

#include "os/mapping.hpp"
#include "pool/pmemobj/metadata.hpp"

namespace cinnabar::pool {

class FileWatch {
  public:
    // Call it after libpmemobj has opened the file. `file` must be valid during each check.
    FileWatch(const os::File& file, uint64_t file_bytes);

    // The pool itself is changing the size of the file.
    void expect_size(uint64_t at_least, uint64_t at_most) {
        bytes_min_ = at_least;
        bytes_max_ = at_most;
    }

    // Fails if the constructor could not read or map the file. Errors: io, no_memory.
    Result<void> check_armed() const;
    // Fails if the file was truncated, even if it has its old size again, or if it holds another
    // pool or another run of this one. Errors: replaced, io.
    Result<void> check_content() const;
    // Fails if the file has no name any more, or the path names another file. A file that was only
    // renamed passes. Errors: replaced.
    Result<void> check_path() const;

  private:
    const os::File file_;
    std::filesystem::path absolute_path_;
    std::atomic<uint64_t> bytes_min_;
    std::atomic<uint64_t> bytes_max_;
    const std::optional<RunIdentity> run_;
    // A private, changed copy of the file's first page. Truncation discards even such a page.
    std::unique_ptr<os::Mapping> canary_;
};

}  // namespace cinnabar::pool

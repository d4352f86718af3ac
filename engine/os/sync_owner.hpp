// The one owner of all syncs and write-backs of a file. It remembers the first error, and returns
// it from every later call, so no caller reports success over a failure.
//
// Linux reports a write-back error once to each open file description, to whichever thread asks
// first. So a sync counts only when all that overlapped it on its description have returned. A
// file can give its mappings and its write-backs descriptions of their own. Their calls then do not
// wait for each other, and each description still sees every error.
//
// This file's source alone makes the system calls that sync (tests/tidy). Any thread may call the
// methods, and none is cancelled within them.
#pragma once

#include <atomic>
#include <filesystem>
#include <mutex>
#include <shared_mutex>

#include "os/error.hpp"
#include "os/writable_pages.hpp"

namespace cinnabar::os {

class SyncOwner {
  public:
    // The descriptors stay the caller's, and are open during each call.
    SyncOwner(int descriptor, std::filesystem::path path);
    SyncOwner(const SyncOwner&) = delete;

    // Call these two before the first sync that they concern.
    void note_separate_mappings() { of_mappings_ = &separate_mappings_; }
    void write_back_through(int descriptor);

    // These four return the first error that the file has had. Errors: io, disk_full.
    Result<void> sync();
    // `offset` is that of `mapped` in the file.
    Result<void> sync_pages(Bytes mapped, uint64_t offset);
    // Makes these bytes durable, and does not wait for the rest of the file.
    Result<void> write_through(uint64_t offset, Bytes bytes);
    // Writes the dirty pages of a range to the device, and waits for that. They are not durable.
    Result<void> write_back(ByteRange range);
    // Starts the write-back of dirty pages, and drops the others unless a process has them mapped.
    // The next sync reports a failure. The length 0 means the rest of the file.
    void drop_cache(ByteRange range);

    // Syncs a file that has just been opened, whose descriptions may report errors of earlier
    // writers. Only a device that still fails gives an error.
    Result<void> sync_past_old_errors();

    // A write to the page cache has failed, so the file lacks bytes that a sync would cover.
    void record(Error error);
    bool has_failed() const { return has_failed_.load(); }
    Result<void> status() const;

    WritablePages& writable_pages() { return writable_pages_; }

  private:
    struct Description {
        int descriptor = -1;
        std::shared_mutex running = {};
    };

    // `call` returns 0, or else the error number.
    template <class Call>
    Result<void> run(Description& description, ByteRange range, const char* verb, const Call& call);

    const std::filesystem::path path_;
    Description own_, separate_mappings_, separate_write_backs_;
    Description* of_mappings_ = &own_;
    Description* of_write_backs_ = &own_;
    WritablePages writable_pages_;
    std::mutex first_error_mutex_;
    std::atomic<bool> has_failed_ = false;
    Error first_error_ = {};  // It is written before has_failed_.
};

// These are for a file that one thread writes and syncs, and gives up at the first error. They
// return 0, or else -1 and set errno.
int sync_with_metadata(int descriptor);
int sync_file_system(int descriptor);
// It waits for nothing, and leaves any error to the next sync.
void start_write_back(int descriptor);
// For a mapping of a file in memory, whose sync cannot fail for a device.
int sync_mapping(Bytes mapped);

}  // namespace cinnabar::os

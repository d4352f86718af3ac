// A plain file that is appended to and synced, as logs without a library do it.
#pragma once

#include <mutex>
#include <string>

#include "harness/errors.hpp"
#include "os/file.hpp"

namespace cinnabar::bench {

class SyncedFile {
  public:
    enum class Growth : uint8_t {
        preallocated,  // A force calls fdatasync, and the size does not change.
        extending,     // A force makes the file longer, and calls fsync.
    };

    SyncedFile(std::string path, uint64_t bytes, Growth growth)
        : path_(std::move(path)),
          file_(os::Descriptor::open(path_, O_WRONLY | O_CREAT)),
          bytes_(bytes),
          extends_(growth == Growth::extending) {
        or_throw(file_.valid(), "create", path_);
        begin_again();
    }

    // Any thread may call it. The threads write in turns, and sync at the same time. Making room
    // counts towards a force, so that no stall goes unseen.
    void force(Bytes record) {
        std::unique_lock lock(writing_);
        if (record.size() > left_) begin_again();
        left_ -= record.size();
        while (!record.empty()) {
            const ssize_t written =
                TEMP_FAILURE_RETRY(::write(file_.get(), record.data(), record.size()));
            or_throw(written > 0, "write", path_);
            record = record.subspan(static_cast<size_t>(written));
        }
        lock.unlock();
        or_throw((extends_ ? ::fsync(file_.get()) : ::fdatasync(file_.get())) == 0, "sync", path_);
    }

  private:
    // A full file is replaced by new blocks, since overwriting would be cheaper than appending.
    void begin_again() {
        or_throw(::ftruncate(file_.get(), 0) == 0 && ::lseek(file_.get(), 0, SEEK_SET) == 0 &&
                     (extends_ ||
                      TEMP_FAILURE_RETRY(
                          ::fallocate(file_.get(), 0, 0, static_cast<off_t>(bytes_))) == 0 ||
                      errno == EOPNOTSUPP) &&
                     ::fsync(file_.get()) == 0,
                 "allocate", path_);
        left_ = bytes_;
    }

    const std::string path_;
    const os::Descriptor file_;
    const uint64_t bytes_;
    const bool extends_;
    std::mutex writing_;
    uint64_t left_ = 0;
};

}  // namespace cinnabar::bench

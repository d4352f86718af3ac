// An exclusive flock that a child of fork() does not keep. A worker process would otherwise lock
// out its parent's next run.
#pragma once

#include <memory>

#include "services/folder.hpp"

namespace cinnabar::services {

class FileLock {
  public:
    // The descriptor must serve nothing else. Returns null if another object has the lock.
    static std::unique_ptr<FileLock> try_take(OpenFile file);
    FileLock(const FileLock&) = delete;
    ~FileLock();

  private:
    explicit FileLock(OpenFile file) : file_(std::move(file)) {}
    static void close_all_in_child();

    OpenFile file_;
};

}  // namespace cinnabar::services

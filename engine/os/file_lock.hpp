// An exclusive flock that a child of fork() does not keep. A worker process would otherwise lock
// out its parent's next run.
#pragma once

#include <memory>

#include "os/folder.hpp"
#include "os/fork_cleanup.hpp"

namespace cinnabar::os {

class FileLock {
  public:
    // The descriptor must serve nothing else. Returns null if another object has the lock.
    static std::unique_ptr<FileLock> try_take(OpenFile file);
    FileLock(const FileLock&) = delete;
    ~FileLock();

  private:
    explicit FileLock(Descriptor file) : file_(std::move(file)) {}

    Descriptor file_;
    const ForkCleanup in_child_{[this] { file_ = Descriptor(-1); }};
};

}  // namespace cinnabar::os

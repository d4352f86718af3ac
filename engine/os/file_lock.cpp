#include "os/file_lock.hpp"

#include <sys/file.h>

namespace cinnabar::os {

std::unique_ptr<FileLock> FileLock::try_take(OpenFile file) {
    if (::flock(file.descriptor(), LOCK_EX | LOCK_NB) != 0) return nullptr;
    return std::unique_ptr<FileLock>(new FileLock(std::move(file).release()));
}

// A child that has run no cleanup still has the descriptor, so closing it is not enough.
FileLock::~FileLock() {
    ::flock(file_.get(), LOCK_UN);
}

}  // namespace cinnabar::os

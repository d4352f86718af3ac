#include "services/file_lock.hpp"

#include <pthread.h>
#include <sys/file.h>

#include <mutex>
#include <set>

namespace cinnabar::services {

namespace {

// The set is never destroyed, because a participant may be a static object.
constinit std::mutex file_locks_mutex;
std::set<FileLock*>& file_locks() {
    static auto* const all = new std::set<FileLock*>;
    return *all;
}

}  // namespace

std::unique_ptr<FileLock> FileLock::try_take(OpenFile file) {
    [[maybe_unused]] static const int registered = ::pthread_atfork(
        [] { file_locks_mutex.lock(); }, [] { file_locks_mutex.unlock(); }, close_all_in_child);
    if (::flock(file.descriptor(), LOCK_EX | LOCK_NB) != 0) return nullptr;
    std::unique_ptr<FileLock> lock(new FileLock(std::move(file)));
    std::lock_guard guard(file_locks_mutex);
    file_locks().insert(lock.get());
    return lock;
}

// A child that has not run yet still has the descriptor, so closing it is not enough.
FileLock::~FileLock() {
    std::lock_guard guard(file_locks_mutex);
    file_locks().erase(this);
    ::flock(file_.descriptor(), LOCK_UN);
}

void FileLock::close_all_in_child() {
    for (FileLock* lock : file_locks()) lock->file_ = {-1, {}};
    file_locks_mutex.unlock();
}

}  // namespace cinnabar::services

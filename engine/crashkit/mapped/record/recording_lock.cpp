#include "crashkit/mapped/record/recording_lock.hpp"

#include <pthread.h>

#include "base/check.hpp"

namespace cinnabar::crash {

namespace {

std::mutex recording_mutex;
thread_local int lock_depth = 0;

void lock_for_fork() {
    if (lock_depth++ == 0) recording_mutex.lock();
}

void unlock_after_fork() {
    if (lock_depth == 1) recording_mutex.unlock();
    --lock_depth;
}

}  // namespace

bool RecordingLock::enter() {
    if (lock_depth == 0) {
        sigset_t all = {};
        ::sigfillset(&all);
        ::pthread_sigmask(SIG_SETMASK, &all, &signals_before_);
        ::pthread_setcancelstate(PTHREAD_CANCEL_DISABLE, &cancel_state_);
    }
    if (++lock_depth > 1) return false;
    static const int registered =
        ::pthread_atfork(lock_for_fork, unlock_after_fork, unlock_after_fork);
    CNB_CHECK(registered == 0);
    return true;
}

RecordingLock::RecordingLock() {
    if (enter()) recording_mutex.lock();
}

RecordingLock::RecordingLock(std::try_to_lock_t /*tag*/) {
    if (enter()) is_acquired_ = recording_mutex.try_lock();
}

RecordingLock::~RecordingLock() {
    if (lock_depth == 1 && is_acquired_) recording_mutex.unlock();
    if (--lock_depth > 0) return;
    ::pthread_setcancelstate(cancel_state_, nullptr);
    ::pthread_sigmask(SIG_SETMASK, &signals_before_, nullptr);
}

bool RecordingLock::is_held() {
    return lock_depth > 0;
}

}  // namespace cinnabar::crash

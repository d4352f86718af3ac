// Calls a function when a thread ends. A thread_local object with a destructor would do the same,
// but glibc aborts the process if it has no memory to register that.
#pragma once

#include <pthread.h>

#include <atomic>

namespace cinnabar {

// Make it a static object. Once it is destroyed, as when the library is unloaded, nothing is
// called.
class AtThreadExit {
  public:
    explicit AtThreadExit(void (*call)(void* value))
        : has_key_(::pthread_key_create(&key_, call) == 0) {}
    AtThreadExit(const AtThreadExit&) = delete;
    ~AtThreadExit() {
        if (has_key_.exchange(false)) ::pthread_key_delete(key_);
    }

    // Sets the value, which is not null, for this thread. Returns false if the system refuses that.
    bool set(void* value) const { return has_key_ && ::pthread_setspecific(key_, value) == 0; }
    void* get() const { return has_key_ ? ::pthread_getspecific(key_) : nullptr; }

  private:
    pthread_key_t key_ = {};
    std::atomic<bool> has_key_;
};

}  // namespace cinnabar

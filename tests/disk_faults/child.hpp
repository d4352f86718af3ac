// A child process of the test. The test learns why it has failed: a problem, a signal or a hang.
#pragma once

#include <sys/mman.h>
#include <sys/types.h>

#include <functional>
#include <new>
#include <string>

#include "cinnabar/result.hpp"

namespace cinnabar::disk_faults {

// A T of zero bytes in memory that later children share. No constructor runs, so that only the
// pages in use cost time.
template <class T>
class Shared {
  public:
    Shared()
        : memory_(::mmap(nullptr, sizeof(T), PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1,
                         0)) {
        if (memory_ == MAP_FAILED) throw std::bad_alloc();
    }
    Shared(const Shared&) = delete;
    Shared& operator=(const Shared&) = delete;
    ~Shared() { ::munmap(memory_, sizeof(T)); }

    T& operator*() const { return *static_cast<T*>(memory_); }
    T* operator->() const { return static_cast<T*>(memory_); }

  private:
    void* memory_;
};

struct ChildReport;

class Child {
  public:
    // The caller must have only one thread.
    Child(std::string name, const std::function<void()>& work);
    Child(const Child&) = delete;
    Child& operator=(const Child&) = delete;
    ~Child();  // Kills the child if it still runs.

    // Returns when the condition holds, the child has ended, or the child has hung and is killed.
    void wait_until(const std::function<bool()>& condition);
    // Waits for the child's end. Returns a line about its failure, or nothing if it has succeeded.
    std::string finish();

  private:
    void kill();

    std::string name_;
    Shared<ChildReport> report_;
    pid_t pid_ = 0;  // 0 once the child has ended.
    int status_ = 0;
    bool has_hung_ = false;
};

// Any thread of a child may call this to end the child as failed.
[[noreturn]] void fail_child(const std::string& problem);
[[noreturn]] void fail_child(const std::string& action, const Error& error);

template <class T>
T must(Result<T> result, const char* action) {
    if (!result) fail_child(action, result.error());
    if constexpr (!std::is_void_v<T>) return std::move(*result);
}

}  // namespace cinnabar::disk_faults

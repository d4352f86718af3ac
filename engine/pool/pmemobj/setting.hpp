// Changes a switch of libpmemobj for one call. The switches belong to the whole process.
#pragma once

#include <libpmemobj.h>

#include <cerrno>

#include "os/fork_cleanup.hpp"
#include "pool/pmemobj/loaded_library.hpp"
#include "pool/pmemobj/object_pool.hpp"

namespace cinnabar::pool {

// A thread may nest these objects, and those of other threads wait. It throws PoolRefused.
class Setting {
  public:
    Setting(const char* name, bool is_on) : name_(name) {
        int wanted = is_on ? 1 : 0;
        if (pmemobj_ctl_get(nullptr, name, &before_) != 0 ||
            (wanted != before_ && pmemobj_ctl_set(nullptr, name, &wanted) != 0))
            throw PoolRefused(errno, pmemobj_errormsg());
    }
    Setting(const Setting&) = delete;
    Setting& operator=(const Setting&) = delete;
    ~Setting() { pmemobj_ctl_set(nullptr, name_, &before_); }

  private:
    const os::ForkBarrier one_thread_at_a_time_;
    const char* const name_;
    int before_ = 0;
};

// Since PMDK 2.1, libpmemobj writes each refusal to the system log, and warns there of "silent data
// corruption" in a pool without device checks. We report what concerns the user ourselves.
class NoMessages {
  public:
    NoMessages() {
        if (kLoadedLibrary.get_log_threshold == nullptr) return;
        kLoadedLibrary.get_log_threshold(kMainThreshold, &before_);
        set_threshold(kOnlyFatalErrors);
    }
    NoMessages(const NoMessages&) = delete;
    NoMessages& operator=(const NoMessages&) = delete;
    ~NoMessages() { set_threshold(before_); }

  private:
    static constexpr int kMainThreshold = 0, kOnlyFatalErrors = 1;

    static void set_threshold(int level) {
        if (kLoadedLibrary.set_log_threshold != nullptr)
            kLoadedLibrary.set_log_threshold(kMainThreshold, level);
    }

    const os::ForkBarrier one_thread_at_a_time_;
    int before_ = 0;
};

}  // namespace cinnabar::pool

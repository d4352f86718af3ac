// The right to add points to a folder. Errors are thrown.
#pragma once

#include "backup/live_pool.hpp"

namespace cinnabar::backup {

class Claim {
  public:
    // Creates the folder if it is missing, locks it, and lists it. Errors: locked; invalid_argument
    // (it is of another pool than this one or its original); not_found (its parent is missing, or
    // it is the pool's archive and is gone).
    Claim(const Folder& folder, const LivePool& pool, Listing& listing);
    Claim(const Claim&) = delete;
    Claim& operator=(const Claim&) = delete;
    ~Claim();

    // Errors: not_found (the folder was removed, replaced or unmounted).
    void require_intact() const;

  private:
    os::File lock_;
    const pid_t process_ = ::getpid();
};

}  // namespace cinnabar::backup

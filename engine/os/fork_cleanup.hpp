// Cleanup that runs in the child of every fork(). A file lock lasts as long as any process has the
// locked descriptor or a mapping made from it, so a child has to drop both.
//
// fork() returns in the parent after the child has run the cleanup. The parent may then close a
// pool or die at once, and the child keeps no lock. _Fork(), vfork() and a bare clone() run no
// handlers, and therefore no cleanup.
#pragma once

#include <cstddef>
#include <functional>

namespace cinnabar::os {

// Makes fork() in other threads wait while this object exists. It covers the time between creating
// a resource and registering its cleanup, and the reverse. A thread may nest barriers.
class ForkBarrier {
  public:
    ForkBarrier();
    ForkBarrier(const ForkBarrier&) = delete;
    ForkBarrier& operator=(const ForkBarrier&) = delete;
    ~ForkBarrier();
};

// Runs `action` in each child that this process forks while the object exists. The action must be
// async-signal-safe. It does not run again in the children of that child.
class ForkCleanup {
  public:
    explicit ForkCleanup(std::function<void()> action);
    ForkCleanup(const ForkCleanup&) = delete;
    ForkCleanup& operator=(const ForkCleanup&) = delete;
    ~ForkCleanup();

  private:
    const std::function<void()> action_;
};

// Replaces a mapping by inaccessible memory. The addresses stay reserved, because libpmemobj still
// knows them in a child and would refuse another pool there.
void revoke_mapping(void* base, size_t length);

}  // namespace cinnabar::os

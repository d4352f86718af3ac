#include "os/fork_cleanup.hpp"

#include <fcntl.h>
#include <poll.h>
#include <pthread.h>
#include <sys/mman.h>
#include <unistd.h>

#include <atomic>
#include <cerrno>
#include <memory>
#include <mutex>
#include <vector>

#include "base/check.hpp"
#include "base/fork_guard.hpp"

namespace cinnabar::os {

namespace {

// A child that a debugger has stopped must not block its parent for ever.
constexpr int kChildWaitMilliseconds = 5000;

// Each process has its own registry. An inherited one lists the resources of the parent, and its
// mutex may be held by a thread that does not exist in the child.
struct CleanupRegistry {
    const uint32_t run = begin_life();
    const pid_t process = ::getpid();
    const CleanupRegistry* inherited = nullptr;  // This keeps it reachable for leak checkers.
    std::mutex mutex;
    std::vector<const std::function<void()>*> actions;
    int done[2] = {-1, -1};  // During a fork, the child reports its cleanup through this pipe.
};

CleanupRegistry& registry_of_process() {
    static constinit std::atomic<CleanupRegistry*> current{nullptr};
    CleanupRegistry* known = current.load();
    if (known != nullptr && known->run == begin_life() && known->process == ::getpid())
        return *known;
    auto fresh = std::make_unique<CleanupRegistry>();
    fresh->inherited = known;
    return current.compare_exchange_strong(known, fresh.get()) ? *fresh.release() : *known;
}

struct BarrierOfThread {
    CleanupRegistry* registry = nullptr;
    int depth = 0;
    int cancel_state = 0;
};
constinit thread_local BarrierOfThread held;

void enter_barrier() {
    if (held.depth == 0) {
        held.registry = &registry_of_process();
        ::pthread_setcancelstate(PTHREAD_CANCEL_DISABLE, &held.cancel_state);
        held.registry->mutex.lock();
    }
    ++held.depth;
}

void leave_barrier() {
    if (--held.depth != 0) return;
    held.registry->mutex.unlock();
    ::pthread_setcancelstate(held.cancel_state, nullptr);
}

// Without a pipe the child still cleans up, but the parent does not wait for it.
void before_fork() {
    enter_barrier();
    auto& done = held.registry->done;
    if (held.registry->actions.empty() || ::pipe2(done, O_CLOEXEC) != 0) done[0] = done[1] = -1;
}

// The wait also ends if the fork failed or the child died, because the pipe then has no writer.
void after_fork_in_parent() {
    const int fork_error = errno;
    if (const auto& done = held.registry->done; done[0] >= 0) {
        ::close(done[1]);
        pollfd child = {done[0], POLLIN, 0};
        TEMP_FAILURE_RETRY(::poll(&child, 1, kChildWaitMilliseconds));
        ::close(done[0]);
    }
    leave_barrier();
    errno = fork_error;
}

void after_fork_in_child() {
    for (const auto* action : held.registry->actions) (*action)();
    if (const auto& done = held.registry->done; done[0] >= 0) {
        TEMP_FAILURE_RETRY(::write(done[1], "", 1));
        ::close(done[0]);
        ::close(done[1]);
    }
    leave_barrier();
}

// The handlers that are registered first take their lock last. Other code may therefore open or
// close a pool under a lock that its own fork handler takes.
[[gnu::constructor(101)]] void register_fork_handlers() {
    CNB_CHECK(::pthread_atfork(before_fork, after_fork_in_parent, after_fork_in_child) == 0);
}

}  // namespace

ForkBarrier::ForkBarrier() {
    enter_barrier();
}

ForkBarrier::~ForkBarrier() {
    leave_barrier();
}

ForkCleanup::ForkCleanup(std::function<void()> action) : action_(std::move(action)) {
    const ForkBarrier barrier;
    held.registry->actions.push_back(&action_);
}

ForkCleanup::~ForkCleanup() {
    const ForkBarrier barrier;
    std::erase(held.registry->actions, &action_);
}

void revoke_mapping(void* base, size_t length) {
    (void)::mmap(base, length, PROT_NONE, MAP_FIXED | MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE,
                 -1, 0);
}

}  // namespace cinnabar::os

#include "ipc/headroom.hpp"

#include <sys/eventfd.h>

#include <algorithm>
#include <mutex>
#include <thread>
#include <vector>

#include "base/refused_resource.hpp"
#include "os/file.hpp"
#include "os/thread.hpp"

namespace cinnabar::ipc {

namespace {

constexpr unsigned kFixedThreads = 16;
constexpr unsigned kThreadsForCoresMax = 48;
constexpr size_t kDescriptorsAtStart = 24;

// gRPC sizes its pools by the number of cores.
void try_threads() {
    const unsigned wanted =
        kFixedThreads + std::min(2 * std::thread::hardware_concurrency(), kThreadsForCoresMax);
    const os::NoSignals inherited;
    std::mutex gate;
    std::vector<std::jthread> started;
    const std::lock_guard closed(gate);  // It opens before the threads are joined.
    while (started.size() < wanted) started.emplace_back([&] { const std::lock_guard pass(gate); });
}

}  // namespace

Result<void> check_descriptors(size_t count, const char* doing) {
    std::vector<os::Descriptor> taken;
    while (taken.size() < count) {
        taken.emplace_back(::eventfd(0, EFD_CLOEXEC));
        if (!taken.back().valid()) return fail(os::system_error(errno, doing));
    }
    return {};
}

Result<void> check_headroom() {
    return catch_refusal("start gRPC", [] {
        return check_descriptors(kDescriptorsAtStart, "start gRPC").map(try_threads);
    });
}

}  // namespace cinnabar::ipc

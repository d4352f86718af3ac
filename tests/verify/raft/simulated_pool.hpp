// A pool file whose log runs on the crash medium, behind the public Log.
//
// Only the first segments of the file are used. The tables of streams and services are changed by
// libpmemobj, so each such change is atomic and durable at once here. tests/crashkit checks that.
#pragma once

#include <optional>
#include <vector>

#include "cinnabar/log.hpp"
#include "crashkit/sim/crash_medium.hpp"
#include "pool/pool.hpp"
#include "verify/raft/model.hpp"

namespace cinnabar::raft_crash {

class SimulatedPool {
  public:
    // The memory at one moment, and the stores that were not durable then.
    struct Moment {
        std::vector<std::byte> bytes;
        sim::CrashMedium medium;
    };

    SimulatedPool(Domain domain, uint64_t segment_bytes, uint32_t segments);

    // Recovers the log. The previous one and its streams must have been destroyed.
    Result<Log> open();
    // Does the work of the thread that serves request_force. The log must be open.
    void run_requested_forces() { run_requested_forces_(); }

    sim::CrashMedium& medium() { return *medium_; }
    Moment now() const { return {{memory_.begin(), memory_.end()}, *medium_}; }
    // These two replace the medium. No log may be open.
    void restart_after_power_failure(std::span<const std::byte> image);
    void restart_after_kill(const Moment& moment);

  private:
    class Core;

    const Domain domain_;
    const MemoryFolder folder_;
    std::optional<pool::Pool> pool_;  // An open log has borrowed it.
    pool::Space space_;
    std::span<std::byte> memory_;
    std::optional<sim::CrashMedium> medium_;
    std::function<void()> run_requested_forces_;
};

}  // namespace cinnabar::raft_crash

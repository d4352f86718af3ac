// Answers the probes of orchestrators and load balancers at /health and /ready.
//
// It has a port and a thread of its own. So it answers during the recovery and while scrapes wait
// for a disk. The server of prometheus-cpp also has no way to answer with the status 503.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <string>

#include "cinnabar/result.hpp"

namespace cinnabar::tool {

enum class Probe : uint8_t { health, ready };

class HealthServer {
  public:
    // It runs in the server's thread, and returns why the probe fails, or an empty string.
    using Check = std::function<std::string(Probe)>;

    // `address` is HOST:PORT, and port 0 chooses a free one. Errors: invalid_argument, io.
    static Result<std::unique_ptr<HealthServer>> open(const std::string& address, Check check);
    // It waits for a check that is running.
    virtual ~HealthServer() = default;

    virtual int port() const = 0;
};

}  // namespace cinnabar::tool

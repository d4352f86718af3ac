// A node's counters for Prometheus, read when it asks.
#pragma once

#include <functional>
#include <memory>
#include <string>

#include "cinnabar/node.hpp"

namespace cinnabar::tool {

struct Metrics {
    int port = 0;
    std::shared_ptr<void> server;  // answers at /metrics as long as this lives
};

// `address`: HOST:PORT. `log` outlives the server. Errors: io.
Result<Metrics> expose(const std::string& address, const Log& log,
                       std::function<NodeCounters()> count);

}  // namespace cinnabar::tool

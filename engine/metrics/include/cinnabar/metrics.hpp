// A node's counters as Prometheus metrics. engine/doc/OPERATING.md lists them. Link
// cinnabar::metrics.
//
//   auto metrics = MetricsServer::open(*node, "0.0.0.0:9464");
//
// Threads: everything may be called from any thread. A scrape reads Node::counters in a thread of
// the server. Ownership: the node outlives its servers. Nothing here writes to the log.
#pragma once

#include <functional>
#include <memory>
#include <string>

#include "cinnabar/node.hpp"

namespace cinnabar {

// Returns the metrics in Prometheus's text format, for a program that has its own HTTP server.
std::string metrics_text(Node& node);

// Serves the metrics at /metrics, over unauthenticated HTTP, until it is destroyed.
class MetricsServer {
  public:
    // `address` is HOST:PORT, and port 0 chooses a free one. `amend` may change the counters of
    // each scrape, and must not throw. Errors: io (the address is in use, or is not a HOST:PORT of
    // this machine).
    static Result<std::unique_ptr<MetricsServer>> open(
        Node& node, const std::string& address, std::function<void(NodeCounters&)> amend = {});
    ~MetricsServer();

    int port() const;

  private:
    struct Parts;
    explicit MetricsServer(std::unique_ptr<Parts> parts);

    const std::unique_ptr<Parts> parts_;
};

}  // namespace cinnabar

// The Prometheus metrics of a node, a Log or a RaftLog. reference/METRICS.md lists them. Link
// cinnabar::metrics.
//
//   auto metrics = MetricsServer::open(*node, "0.0.0.0:9464");
//
// Threads: everything may be called from any thread. A scrape reads the node or the log in a thread
// of the server. Ownership: destroy a server before its node or log is closed, moved or destroyed.
// Nothing here writes to the log.
#pragma once

#include <functional>
#include <memory>
#include <string>

#include "cinnabar/log_metrics.hpp"
#include "cinnabar/node.hpp"

namespace cinnabar {

// Returns the metrics in Prometheus's text format, for a program that has its own HTTP server.
// log_metrics.hpp has the same for a Log and a RaftLog.
std::string metrics_text(Node& node);

// Serves the metrics at /metrics, over unauthenticated HTTP, until it is destroyed.
class MetricsServer {
  public:
    // `address` is HOST:PORT, and port 0 chooses a free one. `amend` may change the counters of
    // each scrape, and must not throw. Errors: io (the address is in use, or is not a HOST:PORT of
    // this machine; or it is IPv6, and prometheus-cpp's HTTP server was built without that).
    static Result<std::unique_ptr<MetricsServer>> open(
        Node& node, const std::string& address, std::function<void(NodeCounters&)> amend = {});
    static Result<std::unique_ptr<MetricsServer>> open(const Log& log, const std::string& address);
    static Result<std::unique_ptr<MetricsServer>> open(const RaftLog& raft,
                                                       const std::string& address);
    ~MetricsServer();

    int port() const;

  private:
    struct Parts;
    explicit MetricsServer(std::unique_ptr<Parts> parts);

    const std::unique_ptr<Parts> parts_;
};

}  // namespace cinnabar

// Decides what the health paths say about the node of `cinnabar serve`. Any thread may call any
// method.
//
// The health probe fails only if a restart helps. The readiness probe also fails while the node
// cannot take a transaction. Neither depends on other nodes or on etcd, because the outage of one
// would then restart all others.
#pragma once

#include <future>
#include <mutex>
#include <string>

#include "cinnabar/node.hpp"
#include "health_server.hpp"

namespace cinnabar::tool {

class NodeHealth {
  public:
    // The node listens while this object exists. Before, it is starting, and afterwards stopping.
    class Serving {
      public:
        Serving(NodeHealth& health, Node& node);
        Serving(const Serving&) = delete;
        Serving& operator=(const Serving&) = delete;
        ~Serving();

      private:
        NodeHealth& health_;
    };

    // As HealthServer::Check.
    std::string check(Probe probe);

  private:
    std::string state_of_node();

    std::mutex mutex_;
    std::future<bool> is_draining_;  // It is valid while the node has not answered.
    Node* node_ = nullptr;
    bool is_stopping_ = false;
};

}  // namespace cinnabar::tool

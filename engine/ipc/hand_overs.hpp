// The former owner's side of a transfer of ownership. It checks that the other nodes support the
// transfer, starts it, and waits until they have confirmed that this process may exit.
//
// Owns the confirmations of the transfers in progress. Any thread may call it.
#pragma once

#include <condition_variable>
#include <map>
#include <mutex>
#include <set>
#include <string>

#include "node/manager.hpp"

namespace cinnabar::ipc {

class Peers;

class HandOvers {
  public:
    // Implements GrpcNode::hand_over.
    Result<void> run(node::Manager& manager, const Peers& peers, Transaction& transaction,
                     const std::string& address);
    // Takes every message of another node, and notes the confirmations.
    void on_message(NodeId from, const commit::Message& message);

  private:
    Result<void> await_confirmations(node::Manager& manager, const Tid& tid);

    std::mutex mutex_;
    std::condition_variable confirmed_;
    std::map<Tid, std::set<NodeId>> unconfirmed_;
};

}  // namespace cinnabar::ipc

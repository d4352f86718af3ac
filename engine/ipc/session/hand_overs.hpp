// Transfers of ownership. The former owner checks that the other nodes support the transfer, starts
// it, and waits until they have confirmed that it may exit. The new owner runs its callback.
//
// Owns the confirmations of the transfers in progress, and the number of callbacks that are
// running. Any thread may call it.
#pragma once

#include <condition_variable>
#include <functional>
#include <map>
#include <mutex>
#include <set>
#include <string>

#include "ipc/session/peers.hpp"
#include "node/manager.hpp"

namespace cinnabar::ipc {

class HandOvers {
  public:
    // Implements GrpcNode::hand_over.
    Result<void> run(node::Manager& manager, const Peers& peers, Transaction& transaction,
                     const std::string& address);
    // Takes every message of another node, and notes the confirmations.
    void on_message(NodeId from, const commit::Message& message);

    // Runs the program's callback for a transaction that has arrived, unless the node is closing.
    void receive(const std::function<void()>& callback);
    // Waits for the callbacks that are running. They need the node's sessions and timers to finish.
    void close();

  private:
    Result<void> await_confirmations(node::Manager& manager, const Tid& tid);

    std::mutex mutex_;
    std::condition_variable changed_;
    size_t running_callbacks_ = 0;
    bool is_closed_ = false;
    std::map<Tid, std::set<NodeId>> unconfirmed_;
};

}  // namespace cinnabar::ipc

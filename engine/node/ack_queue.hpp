// Acknowledgements that wait for their records.
//
// A participant logs the outcome lazily, and may acknowledge it only when that record is durable.
// No transaction waits for such an acknowledgement. So those of kDelay are sent together, after at
// most one force, and share a packet to each peer.
//
// Owns the pending acknowledgements. A mutex of its own protects them, and is taken after the
// node's.
#pragma once

#include <chrono>
#include <mutex>
#include <utility>
#include <vector>

#include "commit/protocol.hpp"
#include "node/node_log.hpp"
#include "node/transport.hpp"
#include "seam/executor.hpp"

namespace cinnabar::node {

class AckQueue {
  public:
    static constexpr std::chrono::milliseconds kDelay{10};

    AckQueue(Executor& executor, Transport& transport, NodeLog& log)
        : executor_(executor), transport_(transport), log_(log) {}

    // Queues an acknowledgement that depends on the record at `after`.
    void add(NodeId to, commit::Message message, Lsn after);

    // Forces the log and sends all acknowledgements. If the force fails, it drops them. At return,
    // the transport also has those of a concurrent flush. The caller must not hold the node's
    // mutex.
    void flush();

  private:
    Executor& executor_;
    Transport& transport_;
    NodeLog& log_;

    std::mutex flushing_;
    std::mutex mutex_;  // It protects the next two.
    std::vector<std::pair<NodeId, commit::Message>> pending_;
    Lsn last_record_;
};

}  // namespace cinnabar::node

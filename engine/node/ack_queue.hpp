// Acknowledgements that wait for a force.
//
// A participant logs the outcome lazily, and may acknowledge it only when that record is durable.
// The acknowledgement waits here for the force of another transaction. If none comes within kDelay,
// the queue forces the log itself.
//
// Owns the pending acknowledgements. The node's mutex protects them.
#pragma once

#include <chrono>
#include <mutex>
#include <vector>

#include "commit/protocol.hpp"
#include "node/node_log.hpp"
#include "node/transport.hpp"
#include "seam/executor.hpp"

namespace cinnabar::node {

class AckQueue {
  public:
    static constexpr std::chrono::milliseconds kDelay{10};

    AckQueue(std::mutex& mutex, Executor& executor, Transport& transport, NodeLog& log)
        : mutex_(mutex), executor_(executor), transport_(transport), log_(log) {}

    // Queues an acknowledgement until the record at `after` is durable. LSN 0 waits for no record.
    // The caller holds the node's mutex.
    void add(NodeId to, commit::Message message, Lsn after);

    // --- These take the node's mutex, and send after they have released it. ---

    // Sends the acknowledgements whose records are durable.
    void send_durable();
    // Forces the log and sends all acknowledgements. Sends none if the force fails.
    void flush();

  private:
    struct Pending {
        Lsn after;
        NodeId to;
        commit::Message message;
    };

    std::mutex& mutex_;
    Executor& executor_;
    Transport& transport_;
    NodeLog& log_;

    std::vector<Pending> pending_;
    bool is_flush_scheduled_ = false;
};

}  // namespace cinnabar::node

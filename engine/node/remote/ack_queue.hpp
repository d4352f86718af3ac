// Acknowledgements that wait for a force.
//
// A participant logs the outcome lazily, and may acknowledge it only when that record is durable.
// The acknowledgement waits here for the force of another transaction. If none comes within kDelay,
// the queue forces the log itself. It does not wait longer to form batches, because the transaction
// counts against its client's limit at the coordinator until then.
//
// Owns the pending acknowledgements. A mutex of its own protects them, and is taken after the
// node's.
#pragma once

#include <atomic>
#include <chrono>
#include <mutex>
#include <vector>

#include "base/spinning_mutex.hpp"
#include "commit/protocol.hpp"
#include "node/log/node_log.hpp"
#include "node/transport.hpp"
#include "seam/executor.hpp"

namespace cinnabar::node {

class AckQueue {
  public:
    static constexpr std::chrono::milliseconds kDelay{10};

    AckQueue(Executor& executor, Transport& transport, NodeLog& log)
        : executor_(executor), transport_(transport), log_(log) {}

    // Queues an acknowledgement until the record at `after` is durable. LSN 0 waits for no record.
    void add(NodeId to, const commit::Message& message, Lsn after);
    // Queues one that needs no record, and that no limit waits for. It leaves with others, or after
    // kDelay, because a write of its own would delay the next commit of a lone client.
    void add_unhurried(NodeId to, const commit::Message& message);

    // --- These send, so the caller must not hold the node's mutex. ---

    // Sends the acknowledgements whose records are durable.
    void send_durable();
    // Forces the log and sends all acknowledgements. Sends none if the force fails.
    void flush();

  private:
    static constexpr Lsn kNone{UINT64_MAX};
    struct Pending {
        Lsn after;
        NodeId to;
        commit::Acknowledged message;
    };

    void queue(NodeId to, const commit::Message& message, Lsn after);  // It needs the mutex.
    void on_timer();

    Executor& executor_;
    Transport& transport_;
    NodeLog& log_;

    std::mutex sending_;  // A flush at shutdown waits on it for what another thread is sending.
    std::vector<Pending> ready_;  // That thread is sending these.
    SpinningMutex mutex_;
    std::vector<Pending> pending_;
    std::atomic<Lsn> first_after_ = kNone;  // The lowest of add(). It spares others the mutex.
    Executor::Clock::time_point due_;       // A force that releases some of them puts it off.
    bool is_flush_scheduled_ = false;
};

}  // namespace cinnabar::node

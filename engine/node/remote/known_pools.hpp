// What this node knows of each peer's pool: which one it is, and how far its log has got. A process
// under the peer's id must continue from there (ipc/core/continuity.hpp).
//
// Calls, replies and messages advance the position in memory. It is logged within a second, and at
// the start and the end of a session. No record is forced: an earlier position is still true, and
// the first record precedes all that the node logs about its transactions with that pool. A node
// without a log knows its peers only while it runs.
//
// Any thread may call any method after recover(), without the node's mutex.
#pragma once

#include <map>
#include <mutex>
#include <optional>

#include "base/spinning_mutex.hpp"
#include "node/log/node_log.hpp"
#include "node/transport_types.hpp"
#include "seam/executor.hpp"

namespace cinnabar::node {

class KnownPools {
  public:
    KnownPools(NodeId self, NodeLog& log, Executor& executor)
        : self_(self), log_(log), executor_(executor) {}

    // Call it once, when the log's metadata records have been restored.
    void recover();

    // --- These do not block. ---

    std::optional<KnownPool> find(NodeId node) const;
    // A process has been accepted under the id. If it is the known one, nothing changes.
    void accept(NodeId node, const KnownPool& pool);
    // The peer has reported RunHistory::position(). Any but its last accepted process is ignored.
    void advance(const NodeLife& peer, Lsn position);

    // --- These append to the log. ---

    // Logs what has changed. If the log is full, the next call tries again.
    void save(NodeId node);
    void forget(NodeId node);

  private:
    struct Saved {
        KnownPool pool = {};
        std::optional<Lsn> record = {};
    };

    void save_all();
    void drop_record(NodeId node);

    const NodeId self_;
    NodeLog& log_;
    Executor& executor_;

    std::mutex saving_;  // It guards `saved_`, and is taken before any other mutex.
    std::map<NodeId, Saved> saved_;

    mutable SpinningMutex mutex_;  // It is never held during a call of another object.
    std::map<NodeId, KnownPool> pools_;
    bool is_save_scheduled_ = false;
};

}  // namespace cinnabar::node

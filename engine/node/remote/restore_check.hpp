// Finds out what a restored node lacks, when it meets a node that it has worked with.
//
// The other node, the *witness*, reads from its log the commits that it shares with the restored
// node's earlier incarnations, and sends them. The restored node looks for them in its own log, and
// answers with those that are missing. Both then report the result, and the witness logs that this
// restore has been checked.
//
// Owns what this run has learnt of each peer, and the records of checks. Any thread may call it,
// without the node's mutex unless a method says otherwise. The calls that read the log block for as
// long as a recovery.
#pragma once

#include <cstdint>
#include <map>
#include <mutex>
#include <optional>
#include <string>
#include <vector>

#include "cinnabar/tid.hpp"
#include "node/log/node_log.hpp"
#include "node/operator/reporter.hpp"
#include "node/transport_types.hpp"

namespace cinnabar::node {

class RestoreCheck {
  public:
    static constexpr size_t kTidsMax = 1024;

    using Evidence = RestoreEvidence;
    using Finding = RestoreFinding;

    RestoreCheck(const NodeLife& self, bool has_register, NodeLog& log, Reporter& reporter);

    uint32_t restored() const { return restored_; }

    // Call it before a session is used. Returns what to send, if the peer is to be checked.
    // `restored` is as NodePool::restored, or empty for a release that takes no part in this.
    std::optional<Evidence> on_session(const NodeLife& peer, std::optional<uint32_t> restored);
    // At the restored node. It reports the result, which is to be sent back.
    Finding on_evidence(NodeId witness, const Evidence& evidence);
    // At the witness.
    void on_finding(NodeId peer, const Finding& finding);

    // These may be called under the node's mutex. The first is true if the incarnation is of a peer
    // that was restored afterwards. The second is true if this log had a commit shared with it.
    bool is_before_restore(const NodeLife& peer) const;
    bool has_committed_with(NodeId peer, const Tid& tid) const;

  private:
    struct Known {
        uint32_t incarnation = 0;  // The last one that this run has met.
        uint32_t restored = 0;
        std::vector<Tid> commits = {};
        std::optional<Evidence> unanswered = {};
    };

    void meet_older_release(const NodeLife& peer, uint32_t previous);
    bool is_checked(const NodeLife& restored) const;
    void log_check(const NodeLife& restored);
    void report(const std::string& restored, const std::string& witness, const Finding& finding);

    const NodeLife self_;
    const bool has_register_;
    const uint32_t restored_;
    NodeLog& log_;
    Reporter& reporter_;

    mutable std::mutex mutex_;  // It is never held during a call of another object.
    std::map<NodeId, Known> peers_;
};

}  // namespace cinnabar::node

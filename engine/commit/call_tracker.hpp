// This node's view of a transaction's call graph: the calls that it has received and made, and the
// reports in which other nodes count theirs.
//
// The coordinator commits only if both ends of every edge count the same calls (settle.hpp). An
// outgoing call is therefore counted before it is sent, and stays counted if its reply is lost.
// Only a reply that says that the call left nothing behind removes it from the count.
#pragma once

#include <cstdint>
#include <optional>
#include <span>

#include "base/json.hpp"
#include "commit/protocol.hpp"
#include "commit/settle.hpp"

namespace cinnabar::commit {

class CallTracker {
  public:
    // `incarnation` is the incarnation of this node that receives the calls.
    explicit CallTracker(const NodeLife& incarnation = {}) : incarnation_(incarnation) {}
    // Restores the counts from the report in a prepare record.
    explicit CallTracker(const Report& logged);

    // Counts an outgoing call and returns its number. Returns nothing if another incarnation of the
    // callee has counted calls, because the restart has lost their work.
    std::optional<uint32_t> begin_call(const NodeLife& callee);
    // Closes an outgoing call, and merges the reports in its reply. `reply` is null if the call
    // failed. Returns false, and changes nothing, if no call to `callee` is open.
    bool end_call(const NodeLife& callee, uint32_t number, const ReplyTag* reply);
    // Counts an incoming call. Returns false if it is a duplicate.
    bool receive_call(const NodeLife& caller, uint32_t number);

    // A node holds the reports of others until it passes them on. The coordinator keeps them all.
    const Reports& reports() const { return reports_; }
    void merge_reports(std::span<const Report> reports);
    ReportList take_reports() { return reports_.take(); }

    // After a restart this is the earlier incarnation that voted. It is empty if the log holds only
    // the outcome.
    const NodeLife& incarnation() const { return incarnation_; }
    // Returns this node's report, without a vote.
    Report counts() const;

    bool has_open_calls() const { return open_calls_ != 0; }
    bool has_callers() const { return !callers_.empty(); }
    bool has_callees() const { return !callees_.empty(); }
    bool has_called(NodeId node) const;
    bool is_caller(const NodeLife& node) const;
    bool is_first_caller(const NodeLife& node) const;
    // Returns whether the call with this number is the only one that this node has received.
    bool is_only_call(uint32_t number) const;
    // Returns whether `peer` has voted, and its report counts every call received from it.
    bool has_reported_its_calls(const NodeLife& peer) const;
    // Returns whether `node` has reported that it keeps nothing, and has not been called since.
    bool has_released(NodeId node) const;
    // Returns whether the loss of `peer` may lose work that this node's calls did there.
    bool has_calls_at_risk(const NodeLife& peer, bool is_former_owner) const;
    // Returns whether the report counts all of this node's calls to its sender, and no others.
    bool is_from_leaf(const Report& report) const;
    // Returns whether no call is open, and each node at which a call has left something is a leaf
    // that has prepared, or has yet to vote.
    bool has_only_leaves() const;

    // Calls `visit` with each callee at which calls may have left something behind.
    template <class Visit>
    void for_each_callee(const Visit& visit) const {
        for (const Callee& callee : callees_)
            if (!callee.calls.empty()) visit(callee.node);
    }

    // Calls `visit` with each callee that has asked this node to pass on the outcome.
    template <class Visit>
    void for_each_relay(const Visit& visit) const {
        for (const Callee& callee : callees_)
            if (callee.needs_relay) visit(callee.node);
    }

    void dump(JsonObject& json, uint32_t running_handlers) const;

  private:
    struct Callee {
        NodeLife node;
        CallSet calls = {};  // The calls that left something behind or were not answered.
        uint32_t last_number = 0;
        uint32_t open_calls = 0;
        bool needs_relay = false;  // As its last reply said.

        NodeId id() const { return node.node; }
    };

    NodeLife incarnation_;
    Edges callers_;  // In the order of their first calls.
    SmallVector<Callee, 1>
        callees_;              // One for each node, with the incarnation that was called last.
    uint32_t open_calls_ = 0;  // The sum over callees_.
    Reports reports_;
};

}  // namespace cinnabar::commit

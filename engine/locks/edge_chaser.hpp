// One node's part in finding deadlocks between nodes, by the edge chasing of Chandy, Misra and Haas
// (1983) for the AND model. It is a state machine without threads, clocks or sockets.
//
// A search begins with the holder of a lock that is waited for. It spreads over that transaction's
// call graph, and goes on from each of its waiting requests to their holders. A node handles each
// transaction once in a search. If the search reaches the first holder again, its path is a cycle.
//
// The paper assumes that no transaction aborts. Here the waits of a path need never have existed
// together, so the probe returns along its path, and checks each again. A wait that is seen twice
// has lasted in between, so all of them existed when the probe turned. The probe then goes forward
// to the youngest transaction. All searches that find one cycle therefore choose the same victim.
//
// Probes travel only between a caller and its callee. They may be lost, repeated or reordered. The
// numbers of searches and requests are secret, so a node outside the path cannot end a wait.
#pragma once

#include <string>
#include <unordered_set>
#include <utility>
#include <vector>

#include "locks/lock_probe.hpp"

namespace cinnabar {

class EdgeChaser {
  public:
    struct Request {
        uint64_t number = 0;  // It is not 0, and is never used again.
        TransactionAge age;
        std::vector<TransactionAge> holders;
    };
    // The node around the machine. None of these may call the machine.
    class Site {
      public:
        virtual CallNeighbours neighbours_of(const Tid& tid) = 0;
        virtual std::vector<Request> requests_of(const Tid& tid) = 0;
        // Returns how long the transaction is known to have been idle at this node.
        virtual std::chrono::milliseconds idle_time_of(const Tid& tid) = 0;
        // Returns false if there is no session, or the node does not understand probes.
        virtual bool send(NodeId to, const LockProbe& probe) = 0;
        virtual void abort(const Tid& tid, uint64_t request, const std::string& why) = 0;
        // A search has reached the transaction, so another one waits for it.
        virtual void on_awaited(const Tid& tid) = 0;
        // A search has come back. Its path may have hidden another cycle through the holder.
        virtual void search_again(const TransactionAge& holder) = 0;
        virtual void on_lost(const SearchReport& report) = 0;
        virtual void on_idle(const SearchReport& report, std::chrono::milliseconds idle_for) = 0;
        virtual ~Site() = default;
    };

    EdgeChaser(NodeId self, Site& site) : self_(self), site_(site) {}

    // No other search, at any node, has the same number.
    void search(uint64_t number, const TransactionAge& holder);
    void receive(NodeId from, LockProbe probe);

  private:
    using Visit = std::pair<uint64_t, Tid>;
    struct HashOfVisit {
        size_t operator()(const Visit& visit) const {
            return visit.first ^ std::hash<Tid>()(visit.second);
        }
    };

    void visit(LockProbe& probe, const CallNeighbours& neighbours);
    void follow_requests(LockProbe& probe);
    void report_if_idle(const LockProbe& probe);
    bool forward(LockProbe& probe, NodeId to, LockProbe::Kind kind);
    void turn_back(LockProbe probe, LockProbe::Kind kind);
    void carry(LockProbe& probe);
    bool take_step(LockProbe& probe);
    void on_return(const LockProbe& probe);
    bool still_waits(const LockProbe& probe);
    bool has_visited(const Visit& visit) const;
    bool note_first_visit(const LockProbe& probe);

    const NodeId self_;
    Site& site_;
    // The older half is dropped when the other is full.
    std::unordered_set<Visit, HashOfVisit> visits_, older_visits_;
};

}  // namespace cinnabar

// A place outside of the nodes where outcomes are written once: what comes first holds. A node that
// has its decisions made there blocks nobody by dying, since whoever is bound by a vote can have
// the transaction aborted there, or hears that it has committed. (After "Paxos Commit", Gray and
// Lamport, 2006, with one register in place of one for each vote.)
//
// It is reached as a node is, and answers messages; this is one in memory. Each answer reads and
// writes one transaction's entry and one node's lives, at once: what any store with conditional
// writes can do.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "commit/protocol.hpp"

namespace cinnabar::commit {

class DecisionRegister {
  public:
    // A session with this life of a node begins: what an earlier one still says comes too late.
    // Returns what the node has committed, with whom the outcome is still owed to. Nothing: a later
    // life of it was here, so its log is a copy; the session is to end.
    std::optional<std::vector<Decide>> meet(const NodeLife& life);
    std::optional<Message> receive(const NodeLife& from, const Message& message);
    // Has it committed what somebody is still owed?
    bool is_owing() const;
    std::string dump() const;

  private:
    struct Entry {
        NodeLife coordinator;
        Outcome outcome = Outcome::undecided;
        Debts owed = {};
    };
    std::optional<Message> decide(const NodeLife& from, const Decide& message);
    Message answer(const Inquiry& message);
    static Message aborted(const Tid& tid, NodeId coordinator);

    std::map<NodeId, std::set<uint32_t>> lives_;  // that were met: others decided elsewhere
    std::map<Tid, Entry> entries_;
};

}  // namespace cinnabar::commit

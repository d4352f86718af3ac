// The nodes whose acknowledgements this coordinator has stopped waiting for.
//
// Such a node may return and ask about a commit that the coordinator has forgotten, so it must not
// be given a presumed abort. An operator writes off a node with a log. The coordinator writes off a
// node without one by itself, after Options::tells_max retries.
//
// A node without a log has a new id at each start, so the list would grow for ever. When it holds
// kWithoutLogMax of them, one entry replaces them all. That entry covers every node without a log,
// but only for the transactions of this and earlier incarnations.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <string>
#include <vector>

#include "commit/effects.hpp"
#include "commit/protocol.hpp"

namespace cinnabar::commit {

class WriteOffs {
  public:
    static constexpr size_t kWithoutLogMax = 256;

    // Logs a record for each node that has none yet. It precedes the records that forget the
    // commits, and is forced only for a node with a log. Returns false if the log is full.
    bool add(const Debts& acks, const NodeLife& self, Effects& out);
    // Takes a record that recovery has read. Relocation may have changed their order.
    void remember(const WrittenOff& record);

    bool empty() const { return entries_.empty(); }
    // Returns whether `voter` may have missed a commit that `coordinator` decided.
    bool covers(const NodeLife& voter, const NodeLife& coordinator) const;
    // Returns whether recovery still needs the record, because no other one has replaced it.
    bool needs(const WrittenOff& record) const;
    std::string dump() const;

  private:
    // The last incarnation of the node that was written off, and that of this node at the time.
    struct Incarnations {
        uint32_t voter = 0;
        uint32_t coordinator = 0;
    };

    bool has_entry(const NodeLife& voter, uint32_t coordinator) const;

    std::map<NodeId, Incarnations> entries_;
};

}  // namespace cinnabar::commit

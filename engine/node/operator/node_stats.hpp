// The counters of the commit protocol, since the node was opened. Each shard has its own.
//
// Owns the totals of outcomes, forces and messages. The shard's mutex protects them.
#pragma once

#include <array>
#include <cstdint>
#include <string>
#include <variant>

#include "base/check.hpp"
#include "cinnabar/status.hpp"
#include "commit/protocol.hpp"

namespace cinnabar::node {

class NodeStats {
  public:
    void count_outcome(Outcome outcome) {
        CNB_CHECK(outcome != Outcome::undecided);
        ++(outcome == Outcome::committed ? committed_ : aborted_);
    }
    void count_force() { ++forces_; }
    void count_sent(const commit::Message& message) { ++sent_[message.index()]; }

    // Adds to `counters`. Reports every message type, also with a count of zero: the labels of a
    // metric are fixed.
    void report(NodeCounters& counters) const {
        counters.committed += committed_;
        counters.aborted += aborted_;
        counters.forces += forces_;
        for (size_t i = 0; i < sent_.size(); ++i)
            counters.messages_sent[std::string(commit::kMessageNames[i])] += sent_[i];
    }

  private:
    static_assert(std::size(commit::kMessageNames) == std::variant_size_v<commit::Message>);

    uint64_t committed_ = 0;
    uint64_t aborted_ = 0;
    uint64_t forces_ = 0;
    std::array<uint64_t, std::size(commit::kMessageNames)> sent_ = {};
};

}  // namespace cinnabar::node

// Says where a commit must be visible when it returns: at each node that no other has lost since
// the transaction began, if no node has crashed meanwhile.
#pragma once

#include <cstdint>
#include <map>
#include <set>
#include <string>

#include "cinnabar/tid.hpp"

namespace cinnabar::cluster {

class Visibility {
  public:
    void on_begin(const Tid& tid) { began_[tid] = ++clock_; }
    void on_crash() { last_crash_ = ++clock_; }
    void on_lost(NodeId node) { last_loss_[node] = ++clock_; }
    // `subject` is the beginning of the coordinator's alarm.
    void on_given_up(const std::string& subject) { given_up_.insert(subject); }

    bool is_due(const Tid& tid, NodeId node) {
        const uint64_t began = began_[tid];
        return began > last_crash_ && began > last_loss_[node] &&
               !given_up_.contains("transaction " + text_of(tid));
    }

  private:
    uint64_t clock_ = 0, last_crash_ = 0;
    std::map<Tid, uint64_t> began_;
    std::map<NodeId, uint64_t> last_loss_;
    std::set<std::string> given_up_;
};

}  // namespace cinnabar::cluster

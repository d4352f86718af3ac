// The transactions of other nodes whose outcome stands in this node's log. No call may begin one
// anew: a restart would take that outcome for the new records', too. They take less memory than
// log.
#pragma once

#include <deque>
#include <map>
#include <utility>

#include "cinnabar/tid.hpp"
#include "cinnabar/types.hpp"

namespace cinnabar::node {

class OnRecord {
  public:
    // In the order of the log, which begins at `low_water` now.
    void add(const Tid& tid, Lsn lsn, Lsn low_water) {
        for (; !in_order_.empty() && in_order_.front().first < low_water; in_order_.pop_front())
            if (const auto oldest = in_order_.front().second; --oldest->second == 0)
                records_.erase(oldest);
        const auto entry = records_.try_emplace(tid).first;
        ++entry->second;
        in_order_.emplace_back(lsn, entry);
    }
    bool contains(const Tid& tid) const { return records_.contains(tid); }

  private:
    using Counts = std::map<Tid, uint32_t>;
    Counts records_;
    std::deque<std::pair<Lsn, Counts::iterator>> in_order_;
};

}  // namespace cinnabar::node

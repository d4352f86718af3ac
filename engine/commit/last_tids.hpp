// The last so many transactions of which something is remembered by name, in order.
#pragma once

#include <cstddef>
#include <deque>
#include <unordered_set>

#include "cinnabar/tid.hpp"

namespace cinnabar::commit {

class LastTids {
  public:
    explicit LastTids(size_t max) : max_(max) {}

    void add(const Tid& tid) {
        if (names_.contains(tid)) return;
        order_.push_back(tid);
        if (order_.size() <= max_) return (void)names_.insert(tid);
        auto oldest = names_.extract(order_.front());
        order_.pop_front();
        if (oldest.empty()) return;  // It keeps none.
        oldest.value() = tid;
        names_.insert(std::move(oldest));
    }
    bool contains(const Tid& tid) const { return names_.contains(tid); }
    auto begin() const { return order_.begin(); }
    auto end() const { return order_.end(); }

  private:
    size_t max_;
    std::deque<Tid> order_;
    std::unordered_set<Tid> names_;  // to be asked, and never gone through
};

}  // namespace cinnabar::commit

#include "ipc/core/address_book.hpp"

#include <algorithm>

namespace cinnabar::ipc {

void AddressBook::add(NodeId node, const Whereabouts& where,
                      const std::function<bool(NodeId)>& has_session) {
    const auto [known, is_new] = known_.try_emplace(node, where);
    if (known->second == where && !is_new) return;
    known->second.address = where.address;
    const Route route = route_to(node, where);
    if (route_to(node, known->second).empty() || (!route.empty() && has_session(route.front())))
        known->second.via = where.via;
    if (is_new) oldest_first_.push_back(node);
    if (oldest_first_.size() <= kAddressesMax) return;
    known_.erase(oldest_first_.front());
    oldest_first_.pop_front();
}

const Whereabouts* AddressBook::find(NodeId node) const {
    const auto known = known_.find(node);
    return known == known_.end() ? nullptr : &known->second;
}

Route AddressBook::route_to(NodeId node) const {
    const Whereabouts* const where = find(node);
    return where == nullptr ? Route{} : route_to(node, *where);
}

// The route begins after the last node that cannot relay for this one.
Route AddressBook::route_to(NodeId node, const Whereabouts& where) const {
    const auto cannot = [&](NodeId one) { return !one.has_log() || one == self_; };
    Route route(std::find_if(where.via.rbegin(), where.via.rend(), cannot).base(), where.via.end());
    route.push_back(node);
    return is_passable(route) ? route : Route{};
}

}  // namespace cinnabar::ipc

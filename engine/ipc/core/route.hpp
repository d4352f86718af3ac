// The way to a node by others, as calls have gone: each has a session with the next.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "cinnabar/tid.hpp"

namespace cinnabar::ipc {

// The last one is where it leads.
using Route = std::vector<NodeId>;
inline constexpr size_t kRouteMax = 16;

// Somebody is between, and nobody is there twice. Those between have logs: a voter waits for its
// outcome behind them, so they have to come back.
bool is_passable(const Route& route);

// In the place of an address: "via:2/3/4".
std::string address_of(const Route& route);
// Empty: it is another address.
Route route_at(std::string_view address);

}  // namespace cinnabar::ipc

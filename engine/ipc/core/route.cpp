#include "ipc/core/route.hpp"

#include <algorithm>
#include <set>
#include <sstream>

namespace cinnabar::ipc {

namespace {

constexpr std::string_view kVia = "via:";

}  // namespace

bool is_passable(const Route& route) {
    return route.size() >= 2 && route.size() <= kRouteMax &&
           std::set(route.begin(), route.end()).size() == route.size() &&
           std::all_of(route.begin(), route.end() - 1, [](NodeId node) { return node.has_log(); });
}

std::string address_of(const Route& route) {
    std::string nodes;
    for (const NodeId node : route) nodes += (nodes.empty() ? "" : "/") + text_of(node);
    return std::string(kVia) + nodes;
}

Route route_at(std::string_view address) {
    if (!address.starts_with(kVia)) return {};
    Route route;
    std::istringstream nodes{std::string(address.substr(kVia.size()))};
    for (std::string node; std::getline(nodes, node, '/');)
        route.push_back(parse_node(node).value_or(NodeId{}));
    return route;
}

}  // namespace cinnabar::ipc

// Sends an operator's order on the direct link. order_server.hpp describes the other end.
#pragma once

#include <chrono>
#include <string>

#include "ipc/session/orders.hpp"
#include "ipc/tls/trust.hpp"

namespace cinnabar::ipc {

// As send_grpc_order, for a direct address that `trust` has accepted.
Result<std::string> send_direct_order(const std::string& address, const std::string& name,
                                      const Trust& trust, const Order& order,
                                      std::chrono::milliseconds time);

// The same for the order socket that the node at `address` has named. `trust` is for plain text.
Result<std::string> send_to_order_socket(const std::string& address, const std::string& socket_name,
                                         const Trust& trust, const Order& order,
                                         std::chrono::milliseconds time);

}  // namespace cinnabar::ipc

// Sends an operator's order to a node, on any link.
#pragma once

#include <chrono>
#include <string>

#include "ipc/grpc/credentials.hpp"
#include "ipc/session/orders.hpp"

namespace cinnabar::ipc {

// `name`: who must answer there, as in mismatch_of().
// Errors: as obey(), Trust::make and check_address; permission; unavailable (no answer: the order
// may have been obeyed or not).
Result<std::string> send_order(const std::string& address, const std::string& name,
                               const GrpcOptions& options, const Order& order,
                               std::chrono::milliseconds time);

}  // namespace cinnabar::ipc

// Orders of operators over gRPC: every node that serves takes them, from who has the role.
#pragma once

#include <chrono>
#include <memory>
#include <string>

#include "ipc/session/orders.hpp"
#include "ipc/tls/trust.hpp"

namespace cinnabar::ipc {

// All three outlive it.
std::unique_ptr<grpc::Service> make_operator_service(Node& node, node::Manager& manager,
                                                     const Trust& trust);

// `name`: who must answer there, as Trust::for_channels_to.
// Errors: as obey(), Trust::make and check_address; permission; unavailable (no answer: the order
// may have been obeyed or not).
Result<std::string> send_order(const std::string& address, const std::string& name,
                               const GrpcOptions& options, const Order& order,
                               std::chrono::milliseconds time);

}  // namespace cinnabar::ipc

// Sends an operator's order to a node over gRPC. This header needs none of gRPC's.
#pragma once

#include <chrono>
#include <string>

#include "ipc/session/orders.hpp"
#include "ipc/tls/trust.hpp"

namespace cinnabar::ipc {

// `trust` has accepted the address. `name` is as for check_server().
// Errors: as obey(); permission; unavailable (no answer: the order may have been obeyed or not).
Result<std::string> send_grpc_order(const std::string& address, const std::string& name,
                                    const Trust& trust, const Order& order,
                                    std::chrono::milliseconds time);

}  // namespace cinnabar::ipc

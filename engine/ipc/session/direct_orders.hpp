// Operators' orders on the direct link. An operator is no node, so its connection has no Hello: it
// sends one order, and receives one response.
#pragma once

#include <chrono>
#include <string>

#include "ipc/session/orders.hpp"
#include "ipc/session/session.hpp"
#include "ipc/tls/trust.hpp"
#include "node/remote/admission.hpp"

namespace cinnabar::ipc {

// Carries out the encoded order, sends the response, and closes the session. It may block.
void answer_order(Session& session, const std::string& encoded, Node& node,
                  node::Admission& admission, const Trust& trust);

// As send_order, for a direct address that `trust` has accepted.
Result<std::string> send_direct_order(const std::string& address, const std::string& name,
                                      const Trust& trust, const Order& order,
                                      std::chrono::milliseconds time);

}  // namespace cinnabar::ipc

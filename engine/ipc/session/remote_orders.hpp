// What all links do with an operator's order.
#pragma once

#include "ipc/operator.pb.h"
#include "ipc/session/orders.hpp"
#include "ipc/tls/trust.hpp"
#include "node/remote/admission.hpp"

namespace cinnabar::ipc {

inline v1::Order encode(const Order& order) {
    v1::Order encoded;
    encoded.set_verb(static_cast<uint32_t>(order.verb));
    encoded.set_subject(order.subject);
    encoded.set_reason(order.reason);
    return encoded;
}

// Errors: as obey(); permission (the sender is no operator).
inline Result<std::string> obey_operator(Node& node, node::Admission& admission, const Trust& trust,
                                         const Identity& sender, const v1::Order& order) {
    if (!trust.is_operator(sender))
        return admission.refuse(
            node::Refused::identity, Errc::permission,
            "operator commands need a certificate with the URI cinnabar://operator");
    return obey(node, {static_cast<Order::Verb>(order.verb()), order.subject(), order.reason()});
}

}  // namespace cinnabar::ipc

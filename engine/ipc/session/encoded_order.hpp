// An operator's order as every link carries it.
#pragma once

#include "ipc/operator.pb.h"
#include "ipc/session/orders.hpp"

namespace cinnabar::ipc {

inline v1::Order encode(const Order& order) {
    v1::Order encoded;
    encoded.set_verb(static_cast<uint32_t>(order.verb));
    encoded.set_subject(order.subject);
    encoded.set_reason(order.reason);
    return encoded;
}

}  // namespace cinnabar::ipc

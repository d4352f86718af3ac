// What operators ask of a node, and its answers as JSON: the same whether the node runs elsewhere
// or its pool was opened for the purpose.
#pragma once

#include <cstdint>
#include <string>

#include "cinnabar/node.hpp"

namespace cinnabar::ipc {

struct Order {
    // The numbers are on the wire.
    enum class Verb : uint32_t {
        counters = 0,
        list = 1,
        show = 2,
        outcome = 3,
        commit = 4,
        abort = 5,
        forget = 6,
        write_off = 7,
        remove_service = 8,
        drain = 9,         // does not wait: timed_out, as long as something is left
        open_socket = 10,  // Any user may ask. OrderServer answers with the name of its socket.
    };
    Verb verb = Verb::counters;
    std::string subject = {};  // a Tid, a node or a service
    std::string reason = {};

    bool only_looks() const { return verb <= Verb::outcome; }
};

// Errors: those of Node; invalid_argument (the subject); unsupported_version (the verb).
Result<std::string> obey(Node& node, const Order& order);

}  // namespace cinnabar::ipc

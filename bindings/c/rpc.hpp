// What the functions of cinnabar_rpc.h share.
#pragma once

#include <string_view>

#include "arguments.hpp"
#include "cinnabar/rpc.hpp"
#include "participant.hpp"

namespace cinnabar::c {

inline RpcNode& rpc_of(const HeldNode& node) {
    if (node.rpc == nullptr) refuse_argument("node", "was not opened with cnb_rpc_open");
    return *node.rpc;
}

inline std::string_view view_of(Bytes bytes) {
    return {reinterpret_cast<const char*>(bytes.data()), bytes.size()};
}

}  // namespace cinnabar::c

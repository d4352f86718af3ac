// Reads the space quota of an etcd member. Before version 3.6 only its metrics page states it.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "cinnabar/rpc_options.hpp"

namespace cinnabar::ipc {

// `endpoint` is "host:port". Returns nothing if there is no answer within about two seconds. The
// calling thread must block SIGPIPE.
std::optional<int64_t> read_etcd_quota(const std::string& endpoint, const Certificates& files);

}  // namespace cinnabar::ipc

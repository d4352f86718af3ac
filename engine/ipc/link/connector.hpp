// Connects to the first of a name's addresses that answers (RFC 8305). The next attempt begins when
// one has failed, or has been silent for a moment. Only Asio's thread uses it.
#pragma once

#include <asio/generic/stream_protocol.hpp>
#include <asio/io_context.hpp>
#include <functional>
#include <vector>

#include "cinnabar/result.hpp"

namespace cinnabar::ipc {

using Protocol = asio::generic::stream_protocol;
using Endpoints = std::vector<Protocol::endpoint>;

// Calls `done` once, within six seconds. There is at least one endpoint. Errors: unavailable.
void connect_to_any(asio::io_context& context, Endpoints endpoints,
                    std::function<void(Result<Protocol::socket>)> done);

}  // namespace cinnabar::ipc

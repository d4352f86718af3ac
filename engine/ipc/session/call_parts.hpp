// Requests and responses travel in parts, so that every link can carry them, and so that a large
// one delays no outcome behind it.
#pragma once

#include <string>
#include <string_view>

#include "ipc/session/session.hpp"

namespace cinnabar::ipc {

inline constexpr size_t kPartBytesMax = size_t{128} << 10;

// The packet has a request or a response without data, and is reused for each part. After the first
// part, this waits while the session has much to send. It calls `before_last`, if it is given,
// before it sends the last part.
void send_in_parts(Session& session, v1::Packet& packet, std::string_view data,
                   const std::function<void()>& before_last = {});
// Sends a response of one part.
void send_error(Session& session, uint64_t id, const Error& error);
// Returns the data of a whole response, or the error that it states.
Result<std::string> result_of_response(int32_t error, std::string data);

}  // namespace cinnabar::ipc

// Requests and responses travel in parts, so that every link can carry them, and so that a large
// one delays no outcome behind it.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "cinnabar/result.hpp"
#include "ipc/core/proto_bytes.hpp"

namespace cinnabar::ipc {

inline constexpr size_t kPartBytesMax = size_t{128} << 10;

// CallPart of peer.proto. It owns none of its bytes.
struct CallPart {
    enum class Kind : uint8_t { request = 7, response = 8 };  // The fields of Packet.

    Kind kind = Kind::request;
    uint64_t id = 0;
    std::string_view data = {};
    // Only the first part has the following.
    std::optional<uint64_t> size = {};
    std::optional<std::string_view> tag = {};
    std::string_view name = {};
    int32_t error = 0;
};

// Writes a packet with the part, up to the data. The data completes it.
void encode_head(const CallPart& part, ProtoWriter& out);
CallPart decode_part(CallPart::Kind kind, ProtoReader&& in);

// The only part of a response with this result. It shortens the message of an error.
CallPart short_response(uint64_t id, const Result<std::string>& result);
// Returns the data of a whole response, or the error that it states.
Result<std::string> result_of_response(int32_t error, std::string data);

}  // namespace cinnabar::ipc

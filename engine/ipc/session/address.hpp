// The addresses of the direct link. Any other address is gRPC's.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "cinnabar/result.hpp"

namespace cinnabar::ipc {

inline constexpr std::string_view kTcpScheme = "tcp://", kUnixScheme = "ipc://";

inline bool is_direct(std::string_view address) {
    return address.starts_with(kTcpScheme) || address.starts_with(kUnixScheme);
}

// It has a path, or else a host and a port.
struct DirectAddress {
    std::string path;
    std::string host;
    uint16_t port = 0;
};
// The address must have one of the two schemes. Errors: invalid_argument.
Result<DirectAddress> parse_direct(const std::string& address);
// Errors: invalid_argument (it is a malformed direct address, or names a link that does not exist).
Result<void> check_link_of(const std::string& address);

}  // namespace cinnabar::ipc

// The addresses of the direct link, and of the UCX link, which begins with it. Any other address is
// gRPC's.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "cinnabar/result.hpp"

namespace cinnabar::ipc {

inline constexpr std::string_view kTcpScheme = "tcp://", kUnixScheme = "ipc://",
                                  kUcxScheme = "ucx://";

inline constexpr size_t kSocketPathBytesMax = 107;

inline bool is_ucx(std::string_view address) {
    return address.starts_with(kUcxScheme);
}
inline bool is_direct(std::string_view address) {
    return address.starts_with(kTcpScheme) || address.starts_with(kUnixScheme) || is_ucx(address);
}
inline bool is_grpc_unix_socket(std::string_view address) {
    return address.starts_with("unix:") || address.starts_with("unix-abstract:");
}

// It has a path, or else a host and a port.
struct DirectAddress {
    std::string path;
    std::string host;
    uint16_t port = 0;
};
// The address must have one of the schemes. Errors: invalid_argument.
Result<DirectAddress> parse_direct(const std::string& address);
// Returns a direct address with tcp:// or ipc:// in place of ucx://, and any other as it is.
std::string without_ucx(std::string_view address);
// It is empty if the folder has been removed.
std::string working_folder();
// Makes the relative path of a Unix socket begin at the folder, unless it would become too long.
std::string with_absolute_path(const std::string& address, const std::string& folder);

}  // namespace cinnabar::ipc

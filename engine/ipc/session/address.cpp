#include "ipc/session/address.hpp"

#include <sys/un.h>

#include <charconv>
#include <filesystem>

namespace cinnabar::ipc {

static_assert(kSocketPathBytesMax == sizeof(sockaddr_un::sun_path) - 1);

Result<DirectAddress> parse_direct(const std::string& address) {
    const auto malformed = [&](const std::string& advice) {
        return fail(Errc::invalid_argument, "'" + address + "' is no valid address: " + advice);
    };
    DirectAddress parsed;
    if (without_ucx(address).starts_with(kUnixScheme)) {
        parsed.path = address.substr(kUnixScheme.size());
        if (parsed.path.empty() || parsed.path.size() > kSocketPathBytesMax ||
            parsed.path.find('\0') != std::string::npos)
            return malformed("give a path of at most " + std::to_string(kSocketPathBytesMax) +
                             " bytes, as in ipc:///run/bank.socket");
        return parsed;
    }
    const std::string_view rest = std::string_view(address).substr(kTcpScheme.size());
    const size_t colon = rest.rfind(':');
    const std::string_view port = rest.substr(colon + 1);
    std::string_view host = rest.substr(0, colon);
    if (host.starts_with('[') && host.ends_with(']')) host = host.substr(1, host.size() - 2);
    const auto [end, error] = std::from_chars(port.begin(), port.end(), parsed.port);
    if (colon == std::string_view::npos || host.empty() || error != std::errc() ||
        end != port.end())
        return malformed("give a host and a port from 0 to 65535, as in tcp://localhost:7000");
    parsed.host = host;
    return parsed;
}

std::string without_ucx(std::string_view address) {
    if (!is_ucx(address)) return std::string(address);
    address.remove_prefix(kUcxScheme.size());
    return std::string(address.starts_with('/') ? kUnixScheme : kTcpScheme).append(address);
}

std::string working_folder() {
    std::error_code ignored;
    return std::filesystem::current_path(ignored);
}

std::string with_absolute_path(const std::string& address, const std::string& folder) {
    for (const std::string_view scheme : {kUnixScheme, std::string_view("unix:")}) {
        if (!address.starts_with(scheme)) continue;
        // gRPC would decode these characters.
        if (scheme != kUnixScheme && folder.find_first_of("%?#") != std::string::npos) break;
        const std::string path = std::filesystem::path(folder) / address.substr(scheme.size());
        if (path.size() <= kSocketPathBytesMax) return std::string(scheme) + path;
    }
    return address;
}

}  // namespace cinnabar::ipc

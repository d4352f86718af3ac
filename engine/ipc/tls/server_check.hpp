// Whether a server is the one that was dialled. Every link uses this one rule.
//
// If the caller expects one identity at the address, such as "node/3", the server's certificate
// must have that. Otherwise it must name the host of the address.
#pragma once

#include <string>

#include "ipc/tls/pem_files.hpp"

namespace cinnabar::ipc {

// The host that a certificate must name for any Unix socket.
inline constexpr const char* kHostOfUnixSockets = "localhost";

// An authority has signed the certificate. `name` is empty, or one identity, or else "node" or
// "client", which require that kind of identity in addition to the host. `host` is a name or an IP
// address, without brackets. Errors: permission.
Result<void> check_server(X509& certificate, const std::string& name, std::string host);

}  // namespace cinnabar::ipc

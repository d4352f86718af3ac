#include "ipc/tls/server_check.hpp"

#include <openssl/err.h>
#include <openssl/x509v3.h>

#include "ipc/tls/trust.hpp"

namespace cinnabar::ipc {

namespace {

// The common name does not count, because it is often the name of a client or a person.
bool names_host(X509& certificate, const std::string& host) {
    constexpr int kIsNoIpAddress = -2;
    constexpr unsigned kFlags =
        X509_CHECK_FLAG_NEVER_CHECK_SUBJECT | X509_CHECK_FLAG_NO_PARTIAL_WILDCARDS;
    int matches = X509_check_ip_asc(&certificate, host.c_str(), 0);
    if (matches == kIsNoIpAddress)
        matches = X509_check_host(&certificate, host.c_str(), host.size(), kFlags, nullptr);
    ERR_clear_error();
    return matches == 1;
}

}  // namespace

Result<void> check_server(X509& certificate, const std::string& name, std::string host) {
    if (const std::string wrong = mismatch_of(identity_of(certificate), name); !wrong.empty())
        return fail(Errc::permission, wrong);
    const bool is_one_identity = name.find('/') != std::string::npos;
    if (is_one_identity) return {};
    // A certificate has neither the zone of an IPv6 address nor the final dot of a full name.
    host = host.substr(0, host.find('%'));
    if (host.ends_with('.')) host.pop_back();
    if (names_host(certificate, host)) return {};
    return fail(Errc::permission,
                "its certificate does not name the host '" + host +
                    "': if it is the right server, add that to its subjectAltName, or name the "
                    "identity that you expect there, such as node/3");
}

}  // namespace cinnabar::ipc

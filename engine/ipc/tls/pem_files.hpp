// Reads and validates a node's certificate files. gRPC accepts any files, and then aborts or fails
// every handshake without giving a reason.
#pragma once

#include <openssl/types.h>

#include <chrono>
#include <memory>
#include <string>
#include <vector>

#include "cinnabar/rpc_options.hpp"

namespace cinnabar::ipc {

// The URIs in a certificate.
using Identity = std::vector<std::string>;
Identity identity_of(const X509& certificate);

using CertificateList = std::vector<std::shared_ptr<X509>>;
// Returns an empty list if any of them is malformed.
CertificateList parse_certificates(const std::string& pem);

using RevocationLists = std::vector<std::shared_ptr<X509_CRL>>;

struct PemFiles {
    std::string authority;      // PEM, written anew from what was parsed.
    std::string chain_and_key;  // The same.
    Identity identity;
    RevocationLists revoked;
    bool is_signed_by_authority = false;
    bool can_accept = false, can_dial = false;  // Its key usage permits these ends of a session.
    std::chrono::sys_seconds expiry = {};       // The earliest in the chain.
};

// They then name the same files after the program has changed its working folder.
std::string absolute_or_empty(const std::string& path);
Certificates with_absolute_paths(const Certificates& files);

// `revocation_list` may be empty. Every error names the file. Errors: not_found (it cannot be
// read); invalid_argument (it is not wholly PEM of its kind, or is over 16 MiB); permission (the
// certificate is not valid now, is too weak for TLS, or does not match the key; a revocation list
// is not valid now, or no CA in the other files has signed it).
Result<PemFiles> read_pem_files(const Certificates& files, const std::string& revocation_list);
// Reads only the CA certificates, for a client that has no certificate of its own. Errors: as
// above.
Result<std::string> read_authority(const std::string& path);

}  // namespace cinnabar::ipc

// Certificate revocation lists. A list counts only if an authority has signed it, and only between
// its two dates. An authority without a list has revoked nothing.
#pragma once

#include <mutex>
#include <string>

#include "ipc/tls/pem_files.hpp"

namespace cinnabar::ipc {

// Checks the lists that were read from `path`. `signers` are the certificates that this node has in
// its own files. Errors: permission.
Result<void> check_revocation_lists(const std::string& path, const RevocationLists& lists,
                                    const CertificateList& signers);

// The lists in use. gRPC's verifiers share this object, and may outlive the node. Any thread may
// call any method.
class Revocations {
  public:
    // The lists have passed check_revocation_lists().
    void set(RevocationLists lists);
    // Errors: permission (a certificate of the chain is revoked, or its issuer's list has expired).
    Result<void> check(const CertificateList& chain) const;

  private:
    mutable std::mutex mutex_;
    RevocationLists lists_;
};

}  // namespace cinnabar::ipc

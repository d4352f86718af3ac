#include "ipc/tls/revocations.hpp"

#include <openssl/err.h>
#include <openssl/x509v3.h>

#include <algorithm>
#include <utility>

namespace cinnabar::ipc {

namespace {

bool has_signed(X509& signer, X509_CRL& list) {
    const bool is_signed =
        X509_NAME_cmp(X509_get_subject_name(&signer), X509_CRL_get_issuer(&list)) == 0 &&
        (X509_get_key_usage(&signer) & KU_CRL_SIGN) != 0 &&
        X509_CRL_verify(&list, X509_get0_pubkey(&signer)) == 1;
    ERR_clear_error();
    return is_signed;
}

// As in OpenSSL's own verification, a list without a next update does not expire.
bool has_expired(const X509_CRL& list) {
    const ASN1_TIME* const next_update = X509_CRL_get0_nextUpdate(&list);
    return next_update != nullptr && X509_cmp_current_time(next_update) <= 0;
}

}  // namespace

Result<void> check_revocation_lists(const std::string& path, const RevocationLists& lists,
                                    const CertificateList& signers) {
    const auto refuse = [&](const char* why) {
        return fail(Errc::permission, "a revocation list in '" + path + "' " + why);
    };
    for (const auto& list : lists) {
        if (std::ranges::none_of(signers, [&](const auto& one) { return has_signed(*one, *list); }))
            return refuse(
                "is not signed by a CA that may sign such lists: get the list from your CA, or add "
                "the CA that has signed it to the authority's file");
        if (has_expired(*list)) return refuse("has expired: issue a new one");
        if (X509_cmp_current_time(X509_CRL_get0_lastUpdate(list.get())) >= 0)
            return refuse("is not valid yet: check the system clock");
    }
    return {};
}

void Revocations::set(RevocationLists lists) {
    const std::lock_guard lock(mutex_);
    lists_ = std::move(lists);
}

Result<void> Revocations::check(const CertificateList& chain) const {
    const std::lock_guard lock(mutex_);
    for (const auto& certificate : chain)
        for (const auto& list : lists_) {
            // The lookup compares the issuer and the serial number.
            X509_REVOKED* entry = nullptr;
            if (X509_CRL_get0_by_cert(list.get(), &entry, certificate.get()) == 1)
                return fail(Errc::permission, "its certificate is revoked");
            const X509_NAME* const issuer = X509_get_issuer_name(certificate.get());
            if (X509_NAME_cmp(issuer, X509_CRL_get_issuer(list.get())) == 0 && has_expired(*list))
                return fail(Errc::permission,
                            "its certificate cannot be checked, because this node's revocation "
                            "list has expired: issue a new list");
        }
    return {};
}

}  // namespace cinnabar::ipc

// A certificate for the nodes of a benchmark.
#pragma once

#include <openssl/pem.h>
#include <openssl/x509v3.h>

#include <array>
#include <memory>
#include <string>

#include "cinnabar/result.hpp"

namespace cinnabar::bench {

// Writes a new key, and a certificate for the ids from 1 to `nodes` that is its own authority.
inline Result<void> write_certificate(const std::string& path, uint32_t nodes) {
    std::string names = "IP:127.0.0.1";
    for (uint32_t id = 1; id <= nodes; ++id) names += ",URI:cinnabar://node/" + std::to_string(id);
    const std::shared_ptr<EVP_PKEY> key(EVP_EC_gen("P-256"), EVP_PKEY_free);
    const std::shared_ptr<X509> owned(X509_new(), X509_free);
    const std::shared_ptr<X509_EXTENSION> uris(
        X509V3_EXT_conf_nid(nullptr, nullptr, NID_subject_alt_name, names.c_str()),
        X509_EXTENSION_free);
    const std::shared_ptr<BIO> file(BIO_new_file(path.c_str(), "w"), BIO_free);
    X509* const own = owned.get();
    constexpr std::array<unsigned char, 6> kName = {"bench"};
    const bool is_written =
        key && owned && uris && file && X509_set_version(own, X509_VERSION_3) == 1 &&
        X509_NAME_add_entry_by_txt(X509_get_subject_name(own), "CN", MBSTRING_ASC, kName.data(), -1,
                                   -1, 0) == 1 &&
        X509_set_issuer_name(own, X509_get_subject_name(own)) == 1 &&
        X509_gmtime_adj(X509_getm_notBefore(own), -60) != nullptr &&
        X509_gmtime_adj(X509_getm_notAfter(own), 86'400) != nullptr &&
        X509_set_pubkey(own, key.get()) == 1 && X509_add_ext(own, uris.get(), -1) == 1 &&
        X509_sign(own, key.get(), EVP_sha256()) > 0 && PEM_write_bio_X509(file.get(), own) == 1 &&
        PEM_write_bio_PrivateKey(file.get(), key.get(), nullptr, nullptr, 0, nullptr, nullptr) == 1;
    if (is_written) return {};
    return fail(Errc::io, "cannot write a certificate to " + path);
}

}  // namespace cinnabar::bench

#include "ipc/tls/pem_files.hpp"

#include <fcntl.h>
#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>

#include <algorithm>
#include <array>
#include <ctime>
#include <filesystem>
#include <system_error>

#include "ipc/tls/revocations.hpp"
#include "os/file.hpp"

namespace cinnabar::ipc {

namespace {

constexpr size_t kPemBytesMax = size_t{16} << 20;

using Bio = std::unique_ptr<BIO, decltype(&BIO_free)>;

template <class T>
using PemReader = T* (*)(BIO*, T**, pem_password_cb*, void*);

// Reads at most `most` objects, and none if it meets a malformed one.
template <class T>
std::vector<std::shared_ptr<T>> parse_pem(const std::string& pem, PemReader<T> read,
                                          void (*release)(T*), size_t most = SIZE_MAX) {
    const Bio text(BIO_new_mem_buf(pem.data(), static_cast<int>(pem.size())), BIO_free);
    const auto no_password = [](char*, int, int, void*) { return 0; };
    std::vector<std::shared_ptr<T>> all;
    while (text && all.size() < most) {
        T* const next = read(text.get(), nullptr, no_password, nullptr);
        if (next == nullptr) {
            if (ERR_GET_REASON(ERR_peek_last_error()) != PEM_R_NO_START_LINE) all.clear();
            break;
        }
        all.emplace_back(next, release);
    }
    ERR_clear_error();
    return all;
}

template <class T>
Result<std::vector<std::shared_ptr<T>>> read_pem(const std::string& path, const std::string& what,
                                                 PemReader<T> read, void (*release)(T*),
                                                 size_t most = SIZE_MAX) {
    const os::Descriptor file = os::Descriptor::open(path, O_RDONLY | O_NONBLOCK);
    if (!file.valid()) {
        const std::string reason = std::generic_category().message(errno);
        return fail(Errc::not_found, "cannot read '" + path + "', " + what + ": " + reason);
    }
    std::string pem;
    std::array<char, 4096> piece = {};
    for (ssize_t size = 0; (size = ::read(file.get(), piece.data(), piece.size())) > 0;) {
        pem.append(piece.data(), static_cast<size_t>(size));
        if (pem.size() > kPemBytesMax) break;
    }
    if (pem.size() > kPemBytesMax)
        return fail(Errc::invalid_argument, "'" + path + "', " + what + ", is over 16 MiB");
    auto all = parse_pem(pem, read, release, most);
    if (!all.empty()) return all;
    return fail(Errc::invalid_argument,
                "'" + path + "' does not contain " + what + " in unencrypted PEM format");
}

std::string write_pem(const CertificateList& certificates, const EVP_PKEY* key = nullptr) {
    const Bio text(BIO_new(BIO_s_mem()), BIO_free);
    if (!text) throw std::bad_alloc();
    for (const auto& certificate : certificates) PEM_write_bio_X509(text.get(), certificate.get());
    if (key != nullptr)
        PEM_write_bio_PrivateKey(text.get(), key, nullptr, nullptr, 0, nullptr, nullptr);
    std::string pem(BIO_ctrl_pending(text.get()), 0);
    BIO_read(text.get(), pem.data(), static_cast<int>(pem.size()));
    return pem;
}

Result<void> check_usable(const Certificates& files, const X509& own, const EVP_PKEY& key) {
    const std::string name = "the certificate '" + files.certificate + "' ";
    if (X509_cmp_current_time(X509_get0_notAfter(&own)) <= 0)
        return fail(Errc::permission, name + "has expired: renew it");
    if (X509_cmp_current_time(X509_get0_notBefore(&own)) >= 0)
        return fail(Errc::permission, name + "is not valid yet: check the system clock");
    const bool fits = X509_check_private_key(&own, &key) == 1;
    ERR_clear_error();
    if (fits) return {};
    return fail(Errc::permission, name + "does not match the private key '" + files.key + "'");
}

// TLS refuses keys and signatures below the system's security level.
Result<void> check_strength(const Certificates& files, const CertificateList& chain) {
    const std::unique_ptr<SSL_CTX, decltype(&SSL_CTX_free)> tls(SSL_CTX_new(TLS_method()),
                                                                SSL_CTX_free);
    if (!tls) throw std::bad_alloc();
    bool is_accepted = SSL_CTX_use_certificate(tls.get(), chain.front().get()) == 1;
    for (size_t i = 1; is_accepted && i < chain.size(); ++i)
        is_accepted = SSL_CTX_add1_chain_cert(tls.get(), chain[i].get()) == 1;
    const char* const reason = ERR_reason_error_string(ERR_peek_last_error());
    ERR_clear_error();
    if (is_accepted) return {};
    return fail(Errc::permission, "OpenSSL refuses the certificate '" + files.certificate + "' (" +
                                      (reason != nullptr ? reason : "no reason given") +
                                      "): issue a stronger one");
}

bool is_signed_by(const CertificateList& authority, const CertificateList& chain) {
    const auto free_list = [](STACK_OF(X509) * list) { sk_X509_free(list); };
    const std::unique_ptr<X509_STORE, decltype(&X509_STORE_free)> store(X509_STORE_new(),
                                                                        X509_STORE_free);
    const std::unique_ptr<STACK_OF(X509), decltype(free_list)> untrusted(sk_X509_new_null(),
                                                                         free_list);
    const std::unique_ptr<X509_STORE_CTX, decltype(&X509_STORE_CTX_free)> check(
        X509_STORE_CTX_new(), X509_STORE_CTX_free);
    if (!store || !untrusted || !check) throw std::bad_alloc();
    for (const auto& trusted : authority) X509_STORE_add_cert(store.get(), trusted.get());
    for (const auto& link : chain) sk_X509_push(untrusted.get(), link.get());
    X509_STORE_set_flags(store.get(), X509_V_FLAG_PARTIAL_CHAIN);
    const bool is_signed =
        X509_STORE_CTX_init(check.get(), store.get(), chain.front().get(), untrusted.get()) == 1 &&
        X509_verify_cert(check.get()) == 1;
    ERR_clear_error();
    return is_signed;
}

bool has_purpose(const CertificateList& chain, int purpose) {
    const bool has_it = std::ranges::all_of(chain, [&](const auto& link) {
        return X509_check_purpose(link.get(), purpose, link == chain.front() ? 0 : 1) > 0;
    });
    ERR_clear_error();
    return has_it;
}

std::chrono::sys_seconds expiry_of(const CertificateList& chain) {
    auto earliest = std::chrono::seconds::max();
    for (const auto& link : chain)
        if (std::tm time = {}; ASN1_TIME_to_tm(X509_get0_notAfter(link.get()), &time) == 1)
            earliest = std::min(earliest, std::chrono::seconds(::timegm(&time)));
    return std::chrono::sys_seconds(earliest);
}

}  // namespace

Identity identity_of(const X509& certificate) {
    auto* const names = static_cast<GENERAL_NAMES*>(
        X509_get_ext_d2i(&certificate, NID_subject_alt_name, nullptr, nullptr));
    Identity identity;
    for (int i = 0; i < sk_GENERAL_NAME_num(names); ++i)
        if (const GENERAL_NAME* name = sk_GENERAL_NAME_value(names, i); name->type == GEN_URI)
            identity.emplace_back(reinterpret_cast<const char*>(ASN1_STRING_get0_data(name->d.ia5)),
                                  ASN1_STRING_length(name->d.ia5));
    GENERAL_NAMES_free(names);
    return identity;
}

CertificateList parse_certificates(const std::string& pem) {
    return parse_pem(pem, PEM_read_bio_X509, X509_free);
}

std::string absolute_or_empty(const std::string& path) {
    std::error_code failed;
    const std::string absolute =
        path.empty() ? "" : std::filesystem::absolute(path, failed).string();
    return failed ? path : absolute;
}

Certificates with_absolute_paths(const Certificates& files) {
    return {absolute_or_empty(files.authority), absolute_or_empty(files.certificate),
            absolute_or_empty(files.key)};
}

Result<std::string> read_authority(const std::string& path) {
    return read_pem(path, "the CA certificate", PEM_read_bio_X509, X509_free)
        .map([](const CertificateList& authority) { return write_pem(authority); });
}

Result<PemFiles> read_pem_files(const Certificates& files, const std::string& revocation_list) {
    const auto authority =
        read_pem(files.authority, "the CA certificate", PEM_read_bio_X509, X509_free);
    if (!authority) return fail(authority.error());
    const auto chain = read_pem(files.certificate, "the certificate", PEM_read_bio_X509, X509_free);
    if (!chain) return fail(chain.error());
    const auto key =
        read_pem(files.key, "the private key", PEM_read_bio_PrivateKey, EVP_PKEY_free, 1);
    if (!key) return fail(key.error());
    if (auto usable = check_usable(files, *chain->front(), *key->front()); !usable)
        return fail(usable.error());
    if (auto strong = check_strength(files, *chain); !strong) return fail(strong.error());
    const auto revoked = revocation_list.empty()
                             ? RevocationLists{}
                             : read_pem(revocation_list, "a certificate revocation list",
                                        PEM_read_bio_X509_CRL, X509_CRL_free);
    if (!revoked) return fail(revoked.error());
    CertificateList signers = *authority;
    signers.insert(signers.end(), chain->begin() + 1, chain->end());
    if (auto valid = check_revocation_lists(revocation_list, *revoked, signers); !valid)
        return fail(valid.error());
    return PemFiles{write_pem(*authority),
                    write_pem(*chain, key->front().get()),
                    identity_of(*chain->front()),
                    *revoked,
                    is_signed_by(*authority, *chain),
                    has_purpose(*chain, X509_PURPOSE_SSL_SERVER),
                    has_purpose(*chain, X509_PURPOSE_SSL_CLIENT),
                    expiry_of(*chain)};
}

}  // namespace cinnabar::ipc

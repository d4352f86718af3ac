#include "ipc/tls/seal.hpp"

#include <openssl/err.h>

#include "base/check.hpp"

namespace cinnabar::ipc {

namespace {

// gRPC finds the errors of this thread, if any are left.
tl::unexpected<Error> tls_failure(const char* what) {
    const char* const reason = ERR_reason_error_string(ERR_peek_error());
    ERR_clear_error();
    return fail(Errc::permission, what + (reason != nullptr ? ": " + std::string(reason) : ""));
}

Result<std::shared_ptr<SSL_CTX>> read_rules(const Certificates& files) {
    std::shared_ptr<SSL_CTX> owned(SSL_CTX_new(TLS_method()), SSL_CTX_free);
    SSL_CTX* const rules = owned.get();
    if (rules == nullptr) return tls_failure("cannot initialise TLS");
    SSL_CTX_set_default_passwd_cb(rules, [](char*, int, int, void*) { return 0; });
    SSL_CTX_set_verify(rules, SSL_VERIFY_PEER | SSL_VERIFY_FAIL_IF_NO_PEER_CERT, nullptr);
    SSL_CTX_set_min_proto_version(rules, TLS1_3_VERSION);
    SSL_CTX_set_num_tickets(rules, 0);
    // As in gRPC, the authority need not be a root.
    X509_STORE_set_flags(SSL_CTX_get_cert_store(rules), X509_V_FLAG_PARTIAL_CHAIN);
    if (SSL_CTX_load_verify_locations(rules, files.authority.c_str(), nullptr) != 1 ||
        SSL_CTX_use_certificate_chain_file(rules, files.certificate.c_str()) != 1 ||
        SSL_CTX_use_PrivateKey_file(rules, files.key.c_str(), SSL_FILETYPE_PEM) != 1)
        return tls_failure("cannot read the certificates");
    return owned;
}

}  // namespace

std::shared_ptr<Seals> make_seals(const Trust& trust) {
    if (trust.is_plain()) return nullptr;
    return std::make_shared<Seals>(trust.watcher().validated(), trust.watcher().revocations());
}

Result<Seal> Seals::make(Side side) {
    std::lock_guard lock(mutex_);
    if (const auto now = std::chrono::steady_clock::now(); now >= read_again_) {
        rules_ = read_rules(files_);
        read_again_ = now + std::chrono::seconds(1);
    }
    if (!rules_) return fail(rules_.error());
    SSL* const tls = SSL_new(rules_->get());
    if (tls == nullptr) return tls_failure("cannot initialise TLS");
    SSL_set_bio(tls, BIO_new(BIO_s_mem()), BIO_new(BIO_s_mem()));
    side == Side::opens ? SSL_set_connect_state(tls) : SSL_set_accept_state(tls);
    return Seal(tls, revocations_);
}

Result<Seal::Turn> Seal::turn(std::string_view said, std::string_view carried) {
    SSL* const tls = tls_.get();
    Turn turn;
    char buffer[4096];
    size_t size = 0;
    ERR_clear_error();
    if (!carried.empty()) BIO_write_ex(SSL_get_rbio(tls), carried.data(), carried.size(), &size);
    if (!carried.empty() || !is_established()) {
        // Reading also shakes hands.
        while (SSL_read_ex(tls, buffer, sizeof buffer, &size) == 1) turn.heard.append(buffer, size);
        if (SSL_get_error(tls, 0) != SSL_ERROR_WANT_READ) {
            auto failure = tls_failure("TLS failed");
            if (const long verdict = SSL_get_verify_result(tls); verdict != X509_V_OK)
                failure.value().message += std::string(" (the other side's chain: ") +
                                           X509_verify_cert_error_string(verdict) + ")";
            return failure;
        }
    }
    unsaid_ += said;
    if (SSL_is_init_finished(tls) == 1 && !unsaid_.empty()) {
        if (SSL_write_ex(tls, unsaid_.data(), unsaid_.size(), &size) != 1)
            return tls_failure("TLS failed");
        unsaid_.clear();
    }
    turn.to_carry = take_output();
    return turn;
}

std::string Seal::take_output() {
    BIO* const output = SSL_get_wbio(tls_.get());
    std::string bytes(BIO_ctrl_pending(output), '\0');
    size_t size = 0;
    if (!bytes.empty()) BIO_read_ex(output, bytes.data(), bytes.size(), &size);
    return bytes;
}

X509* Seal::certificate() const {
    return SSL_get0_peer_certificate(tls_.get());
}

Identity Seal::other() const {
    return certificate() != nullptr ? identity_of(*certificate()) : Identity{};
}

Result<void> Seal::check_not_revoked() const {
    CNB_CHECK(is_established());
    if (!revocations_) return {};
    const STACK_OF(X509)* const verified = SSL_get0_verified_chain(tls_.get());
    CertificateList chain;
    for (int i = 0; i < sk_X509_num(verified); ++i) {
        X509* const link = sk_X509_value(verified, i);
        X509_up_ref(link);
        chain.emplace_back(link, X509_free);
    }
    return revocations_->check(chain);
}

}  // namespace cinnabar::ipc

#include "ipc/trust.hpp"

#include <arpa/inet.h>
#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/x509v3.h>
#include <sys/random.h>

#include <algorithm>
#include <array>
#include <cstdio>
#include <string_view>
#include <system_error>

#include <grpcpp/security/tls_certificate_provider.h>
#include <grpcpp/security/tls_certificate_verifier.h>
#include <grpcpp/security/tls_credentials_options.h>

#include "base/check.hpp"

namespace cinnabar::ipc {

namespace {

namespace tls = grpc::experimental;

constexpr unsigned kReadAgainSeconds = 1;

constexpr std::string_view kScheme = "cinnabar://";

std::string name_in_certificate(NodeId node) {
    return node.has_log() ? "node/" + std::to_string(node.value) : "client";
}

// The first URI with this name, or below it. Empty: there is none.
std::string find_uri(const Identity& identity, const std::string& name) {
    const std::string wanted = std::string(kScheme) + name + "/";
    for (const std::string& uri : identity)
        if ((uri + "/").starts_with(wanted)) return uri;
    return {};
}

bool has_name(const Identity& identity, const std::string& name) {
    return std::ranges::find(identity, std::string(kScheme) + name) != identity.end();
}

std::string is_not(const Identity& identity, const std::string& name) {
    return "has " + (identity.empty() ? "no URI" : "the URI " + identity.front()) + " instead of " +
           std::string(kScheme) + name;
}

std::array<uint64_t, 4> hash_of(uint64_t secret, std::string_view text) {
    static const EVP_MD* const sha256 = EVP_MD_fetch(nullptr, "SHA256", nullptr);
    const auto bytes =
        std::string(reinterpret_cast<const char*>(&secret), sizeof secret).append(text);
    std::array<uint64_t, 4> hash = {};
    CNB_CHECK(EVP_Digest(bytes.data(), bytes.size(), reinterpret_cast<unsigned char*>(hash.data()),
                         nullptr, sha256, nullptr) == 1);
    return hash;
}

NodeLife life_of(const Identity& client, uint64_t salt) {
    const auto hash = hash_of(salt, find_uri(client, "client"));
    return {{NodeId::kWithoutLog | (hash[0] % NodeId::kWithoutLog)},
            static_cast<uint32_t>(hash[1])};
}

// The whole host: "127.example.org" is none of these, nor is a list.
bool is_of_this_machine(std::string_view address) {
    if (address.starts_with("unix:") || address.starts_with("unix-abstract:")) return true;
    if (address.find(',') != std::string_view::npos) return false;
    if (address.starts_with("ipv4:") || address.starts_with("ipv6:")) address.remove_prefix(5);
    const std::string host(address.substr(0, address.rfind(':')));
    in_addr number = {};
    return host == "localhost" || host == "[::1]" ||
           (host.starts_with("127.") && ::inet_pton(AF_INET, host.c_str(), &number) == 1);
}

template <class T>
Result<std::shared_ptr<T>> read_pem(const std::string& file, const char* what,
                                    T* (*read)(FILE*, T**, pem_password_cb*, void*),
                                    void (*free)(T*)) {
    FILE* const open = std::fopen(file.c_str(), "re");
    if (open == nullptr)
        return fail(Errc::not_found, "cannot read '" + file + "', " + what + ": " +
                                         std::generic_category().message(errno));
    T* const found = read(
        open, nullptr, [](char*, int, int, void*) { return 0; }, nullptr);
    std::fclose(open);
    ERR_clear_error();
    if (found == nullptr)
        return fail(Errc::invalid_argument,
                    "'" + file + "' does not contain " + what + " in unencrypted PEM format");
    return std::shared_ptr<T>(found, free);
}

// gRPC takes any files, and then fails each handshake without a reason.
Result<Identity> check_files(const Certificates& files) {
    const auto authority =
        read_pem(files.authority, "the CA certificate", PEM_read_X509, X509_free);
    if (!authority) return fail(authority.error());
    const auto own = read_pem(files.certificate, "the certificate", PEM_read_X509, X509_free);
    if (!own) return fail(own.error());
    const auto key = read_pem(files.key, "the private key", PEM_read_PrivateKey, EVP_PKEY_free);
    if (!key) return fail(key.error());
    const std::string name = "the certificate '" + files.certificate + "' ";
    if (X509_cmp_current_time(X509_get0_notAfter(own->get())) <= 0)
        return fail(Errc::permission, name + "has expired: renew it");
    if (X509_cmp_current_time(X509_get0_notBefore(own->get())) >= 0)
        return fail(Errc::permission, name + "is not valid yet: check the system clock");
    const bool fits = X509_check_private_key(own->get(), key->get()) == 1;
    ERR_clear_error();
    if (!fits)
        return fail(Errc::permission, name + "does not match the private key '" + files.key + "'");
    return identity_of(**own);
}

// Who somebody is stands in the certificate, and not in the address.
void demand_certificates(tls::TlsCredentialsOptions& options) {
    options.watch_root_certs();
    options.watch_identity_key_cert_pairs();
    options.set_certificate_verifier(std::make_shared<tls::NoOpCertificateVerifier>());
}

tls::TlsChannelCredentialsOptions calling_with(
    const std::shared_ptr<tls::CertificateProviderInterface>& provider) {
    tls::TlsChannelCredentialsOptions calling;
    calling.set_certificate_provider(provider);
    calling.set_verify_server_certs(true);
    calling.set_check_call_host(false);
    demand_certificates(calling);
    return calling;
}

class NameVerifier final : public tls::ExternalCertificateVerifier {
  public:
    explicit NameVerifier(std::string name) : name_(std::move(name)) {}

    bool Verify(tls::TlsCustomVerificationCheckRequest* request, std::function<void(grpc::Status)>,
                grpc::Status* verdict) override {
        Identity other;
        for (const grpc::string_ref& uri : request->uri_names())
            other.emplace_back(uri.data(), uri.size());
        if (find_uri(other, name_).empty())
            *verdict = {grpc::StatusCode::UNAUTHENTICATED,
                        "its certificate " + is_not(other, name_)};
        return true;  // at once
    }
    void Cancel(tls::TlsCustomVerificationCheckRequest*) override {}

  private:
    const std::string name_;
};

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

Identity identity_of(const grpc::AuthContext* other) {
    Identity identity;
    if (other == nullptr) return identity;
    for (const grpc::string_ref& name : other->FindPropertyValues("peer_uri"))
        identity.emplace_back(name.data(), name.size());
    return identity;
}

Result<Trust> Trust::make(const GrpcOptions& options) {
    if (options.plain_text == options.certificates.has_value())
        return fail(Errc::invalid_argument,
                    "configure either certificates or plain text (for this machine only): choose "
                    "one of the two");
    // Otherwise OpenSSL takes itself apart at exit, under threads of gRPC that have not ended yet.
    OPENSSL_init_crypto(OPENSSL_INIT_NO_ATEXIT, nullptr);
    Trust trust;
    trust.certificates_ = options.certificates;
    if (options.plain_text) {
        trust.channels_ = grpc::InsecureChannelCredentials();
        trust.server_ = grpc::InsecureServerCredentials();
        return trust;
    }
    const Certificates& files = *options.certificates;
    const auto own = check_files(files);
    if (!own) return fail(own.error());
    trust.own_ = *own;
    trust.provider_ = std::make_shared<tls::FileWatcherCertificateProvider>(
        files.key, files.certificate, files.authority, kReadAgainSeconds);
    trust.channels_ = tls::TlsCredentials(calling_with(trust.provider_));
    tls::TlsServerCredentialsOptions serving(trust.provider_);
    serving.set_cert_request_type(GRPC_SSL_REQUEST_AND_REQUIRE_CLIENT_CERTIFICATE_AND_VERIFY);
    demand_certificates(serving);
    trust.server_ = tls::TlsServerCredentials(serving);
    return trust;
}

Result<void> Trust::check_address(const std::string& address) const {
    if (!is_plain() || is_of_this_machine(address)) return {};
    return fail(
        Errc::invalid_argument,
        "plain text is allowed only on this machine, and '" + address +
            "' is not a local address: use certificates, or an address such as localhost:7000");
}

std::shared_ptr<grpc::ChannelCredentials> Trust::for_channels_to(const std::string& name) const {
    if (is_plain()) return channels_;
    tls::TlsChannelCredentialsOptions calling = calling_with(provider_);
    calling.set_certificate_verifier(tls::ExternalCertificateVerifier::Create<NameVerifier>(name));
    return tls::TlsCredentials(calling);
}

Result<void> Trust::check_own(NodeId self) const {
    if (may_be(own_, self)) return {};
    return fail(Errc::permission, "the certificate '" + certificates_->certificate + "' " +
                                      is_not(own_, name_in_certificate(self)) +
                                      ": issue one for this process");
}

NodeLife Trust::life_without_log() const {
    return life_of(own_, salt_);
}

bool Trust::is(const Identity& other, const NodeLife& life, uint64_t salt) const {
    return may_be(other, life.node) && (life.node.has_log() || life == life_of(other, salt));
}

bool Trust::may_be(const Identity& other, NodeId node) const {
    if (is_plain()) return true;
    const std::string name = name_in_certificate(node);
    return node.has_log() ? has_name(other, name) : !find_uri(other, name).empty();
}

bool Trust::is_operator(const Identity& other) const {
    return is_plain() || has_name(other, "operator");
}

uint64_t proof_of_key(uint64_t key, NodeId sender) {
    return hash_of(key, text_of(sender))[0];
}

uint64_t draw_secret() {
    uint64_t secret = 0;
    while (secret == 0) CNB_CHECK(::getrandom(&secret, sizeof secret, 0) == sizeof secret);
    return secret;
}

}  // namespace cinnabar::ipc

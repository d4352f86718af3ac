#include "ipc/grpc/credentials.hpp"

#include <utility>

#include <grpcpp/security/tls_certificate_provider.h>
#include <grpcpp/security/tls_certificate_verifier.h>
#include <grpcpp/security/tls_credentials_options.h>

namespace cinnabar::ipc {

namespace {

namespace tls = grpc::experimental;

constexpr unsigned kReadAgainSeconds = 1;

// Checks a certificate that the authority has signed.
class PeerVerifier final : public tls::ExternalCertificateVerifier {
  public:
    PeerVerifier(std::string name, std::shared_ptr<const Revocations> revocations)
        : name_(std::move(name)), revocations_(std::move(revocations)) {}

    bool Verify(tls::TlsCustomVerificationCheckRequest* request,
                std::function<void(grpc::Status)> /*later*/, grpc::Status* verdict) override {
        Identity other;
        for (const grpc::string_ref& uri : request->uri_names())
            other.emplace_back(uri.data(), uri.size());
        if (const std::string wrong = mismatch_of(other, name_); !wrong.empty())
            *verdict = {grpc::StatusCode::UNAUTHENTICATED, wrong};
        for (const grpc::string_ref& pem : {request->peer_cert(), request->peer_cert_full_chain()})
            for (const auto& certificate : parse_certificates({pem.begin(), pem.end()}))
                if (revocations_->contains(*certificate))
                    *verdict = {grpc::StatusCode::UNAUTHENTICATED, "its certificate is revoked"};
        return true;  // The verdict is ready.
    }
    void Cancel(tls::TlsCustomVerificationCheckRequest* /*request*/) override {}

  private:
    const std::string name_;
    const std::shared_ptr<const Revocations> revocations_;
};

// Newer versions of gRPC deprecate the calls that older ones need. The next two functions are
// templates so that they can choose by what the headers offer.
template <class Options, class Provider>
void use_provider(Options& options, const Provider& provider) {
    if constexpr (requires { options.set_root_certificate_provider(provider); }) {
        options.set_root_certificate_provider(provider);
        options.set_identity_certificate_provider(provider);
    } else {
        options.set_certificate_provider(provider);
        options.watch_root_certs();
        options.watch_identity_key_cert_pairs();
    }
}

// Create() fails only without a provider.
template <class Options, class Provider>
Options options_with(const Provider& provider) {
    if constexpr (requires { Options::Create(provider); })
        return *Options::Create(provider);
    else
        return Options(provider);
}

}  // namespace

Identity identity_of(const grpc::AuthContext* other) {
    Identity identity;
    if (other == nullptr) return identity;
    for (const grpc::string_ref& name : other->FindPropertyValues("peer_uri"))
        identity.emplace_back(name.data(), name.size());
    return identity;
}

Credentials::Credentials(const Trust& trust) {
    if (trust.is_plain()) return;
    const Certificates& files = trust.watcher().validated();
    provider_ = std::make_shared<tls::FileWatcherCertificateProvider>(
        files.key, files.certificate, files.authority, kReadAgainSeconds);
    revocations_ = trust.watcher().revocations();
}

std::shared_ptr<grpc::ChannelCredentials> Credentials::for_channels(const std::string& name) const {
    if (!provider_) return grpc::InsecureChannelCredentials();
    tls::TlsChannelCredentialsOptions calling;
    calling.set_verify_server_certs(true);
    calling.set_check_call_host(false);
    demand_certificate(calling, name);
    return tls::TlsCredentials(calling);
}

std::shared_ptr<grpc::ServerCredentials> Credentials::for_server() const {
    if (!provider_) return grpc::InsecureServerCredentials();
    auto serving = options_with<tls::TlsServerCredentialsOptions>(provider_);
    serving.set_cert_request_type(GRPC_SSL_REQUEST_AND_REQUIRE_CLIENT_CERTIFICATE_AND_VERIFY);
    demand_certificate(serving, "");
    return tls::TlsServerCredentials(serving);
}

// The identity is in the certificate, not in the address.
void Credentials::demand_certificate(tls::TlsCredentialsOptions& options,
                                     [[maybe_unused]] const std::string& name) const {
    use_provider(options, provider_);
#ifndef __clang_analyzer__  // It takes the verifier, which gRPC's core deletes, for a leak.
    options.set_certificate_verifier(
        tls::ExternalCertificateVerifier::Create<PeerVerifier>(name, revocations_));
#endif
}

}  // namespace cinnabar::ipc

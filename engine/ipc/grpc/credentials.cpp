#include "ipc/grpc/credentials.hpp"

#include <utility>

#include <grpcpp/security/tls_certificate_provider.h>
#include <grpcpp/security/tls_certificate_verifier.h>
#include <grpcpp/security/tls_credentials_options.h>

#include "ipc/session/address.hpp"
#include "ipc/tls/server_check.hpp"

namespace cinnabar::ipc {

namespace {

namespace tls = grpc::experimental;

constexpr unsigned kReadAgainSeconds = 1;

// Checks a certificate that the authority has signed.
class PeerVerifier final : public tls::ExternalCertificateVerifier {
  public:
    // `server_name` is as for check_server(). Without it, the other end is a client.
    PeerVerifier(std::optional<std::string> server_name,
                 std::shared_ptr<const Revocations> revocations)
        : server_name_(std::move(server_name)), revocations_(std::move(revocations)) {}

    bool Verify(tls::TlsCustomVerificationCheckRequest* request,
                std::function<void(grpc::Status)> /*later*/, grpc::Status* verdict) override {
        if (const Result<void> accepted = check(*request); !accepted)
            *verdict = {grpc::StatusCode::UNAUTHENTICATED, accepted.error().message};
        return true;  // The verdict is ready.
    }
    void Cancel(tls::TlsCustomVerificationCheckRequest* /*request*/) override {}

  private:
    // gRPC's own verifier of host names is not used. It would accept a common name, and compares IP
    // addresses as text, so the links would differ.
    Result<void> check(const tls::TlsCustomVerificationCheckRequest& request) const {
        const auto text = [](const grpc::string_ref& part) {
            return std::string(part.begin(), part.end());
        };
        // At a server, the full chain lacks the client's own certificate.
        const CertificateList chain = parse_certificates(text(request.peer_cert()) + "\n" +
                                                         text(request.peer_cert_full_chain()));
        if (chain.empty()) return fail(Errc::permission, "its certificate cannot be read");
        if (auto valid = revocations_->check(chain); !valid || !server_name_) return valid;
        return check_server(*chain.front(), *server_name_, text(request.target_name()));
    }

    const std::optional<std::string> server_name_;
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

// Newer versions of gRPC take the path of a Unix socket for its host.
void name_host(const std::string& address, grpc::ChannelArguments& arguments) {
    if (is_grpc_unix_socket(address))
        arguments.SetString(GRPC_ARG_DEFAULT_AUTHORITY, kHostOfUnixSockets);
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
    demand_certificate(serving, std::nullopt);
    return tls::TlsServerCredentials(serving);
}

void Credentials::demand_certificate(
    tls::TlsCredentialsOptions& options,
    [[maybe_unused]] const std::optional<std::string>& server_name) const {
    use_provider(options, provider_);
#ifndef __clang_analyzer__  // It takes the verifier, which gRPC's core deletes, for a leak.
    options.set_certificate_verifier(
        tls::ExternalCertificateVerifier::Create<PeerVerifier>(server_name, revocations_));
#endif
}

}  // namespace cinnabar::ipc

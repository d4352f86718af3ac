// A node's Trust in the terms of gRPC. Any thread may call any method.
#pragma once

#include <memory>
#include <optional>
#include <string>

#include <grpcpp/grpcpp.h>

#include "ipc/tls/trust.hpp"

namespace cinnabar::ipc {

// Returns the identity of the other end of a connection. It is empty for null.
Identity identity_of(const grpc::AuthContext* other);

// Every channel needs this, so that its credentials check the right host.
void name_host(const std::string& address, grpc::ChannelArguments& arguments);

class Credentials {
  public:
    // The credentials that it returns work as long as the Trust exists.
    explicit Credentials(const Trust& trust);

    // They accept only a server that passes check_server() with this name and the channel's host.
    std::shared_ptr<grpc::ChannelCredentials> for_channels(const std::string& name = {}) const;
    std::shared_ptr<grpc::ServerCredentials> for_server() const;

  private:
    void demand_certificate(grpc::experimental::TlsCredentialsOptions& options,
                            const std::optional<std::string>& server_name) const;

    // Both are null for plain text.
    std::shared_ptr<grpc::experimental::CertificateProviderInterface> provider_;
    std::shared_ptr<const Revocations> revocations_;
};

}  // namespace cinnabar::ipc

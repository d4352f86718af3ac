// TLS over bytes that somebody else carries: he can neither read nor change them, and both ends
// show their certificates as on a connection of their own. One thread at a time.
#pragma once

#include <openssl/ssl.h>

#include <chrono>
#include <memory>
#include <mutex>
#include <string>
#include <string_view>

#include "ipc/tls/trust.hpp"

namespace cinnabar::ipc {

enum class Side : uint8_t { opens, answers };

class Seal {
  public:
    struct Turn {
        std::string to_carry;  // to the other end
        std::string heard;     // from there
    };
    // Takes what this end says, and what was carried here; either may be empty. What is said during
    // the handshake waits for its end. Errors: permission; nothing passes after that.
    Result<Turn> turn(std::string_view said, std::string_view carried);
    bool is_established() const { return SSL_is_init_finished(tls_.get()) == 1; }
    // After an error, this returns the alert that tells the other end why.
    std::string take_output();
    // The other end's certificate and its identity. They are null and empty until it has shown one.
    X509* certificate() const;
    Identity other() const;
    // The handshake must be over. Errors: as Revocations::check.
    Result<void> check_not_revoked() const;

  private:
    friend class Seals;
    Seal(SSL* tls, std::shared_ptr<const Revocations> revocations)
        : tls_(tls, SSL_free), revocations_(std::move(revocations)) {}

    std::unique_ptr<SSL, decltype(&SSL_free)> tls_;
    std::shared_ptr<const Revocations> revocations_;  // It may be null.
    std::string unsaid_;
};

// Makes them, with the files as they were a second ago at most. Any thread.
class Seals {
  public:
    explicit Seals(Certificates files, std::shared_ptr<const Revocations> revocations = {})
        : files_(std::move(files)), revocations_(std::move(revocations)) {}
    // Errors: permission.
    Result<Seal> make(Side side);

  private:
    const Certificates files_;
    const std::shared_ptr<const Revocations> revocations_;
    std::mutex mutex_;
    Result<std::shared_ptr<SSL_CTX>> rules_;
    std::chrono::steady_clock::time_point read_again_;
};

// Returns null for plain text.
std::shared_ptr<Seals> make_seals(const Trust& trust);

}  // namespace cinnabar::ipc

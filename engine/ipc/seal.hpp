// TLS over bytes that somebody else carries: he can neither read nor change them, and both ends
// show their certificates as on a connection of their own. One thread at a time.
#pragma once

#include <openssl/ssl.h>

#include <chrono>
#include <memory>
#include <mutex>
#include <string>
#include <string_view>

#include "ipc/trust.hpp"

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
    // When something was heard.
    Identity other() const;

  private:
    friend class Seals;
    explicit Seal(SSL* tls) : tls_(tls, SSL_free) {}

    std::unique_ptr<SSL, decltype(&SSL_free)> tls_;
    std::string unsaid_;
};

// Makes them, with the files as they were a second ago at most. Any thread.
class Seals {
  public:
    explicit Seals(Certificates files) : files_(std::move(files)) {}
    // Errors: permission.
    Result<Seal> make(Side side);

  private:
    const Certificates files_;
    std::mutex mutex_;
    Result<std::shared_ptr<SSL_CTX>> rules_;
    std::chrono::steady_clock::time_point read_again_;
};

}  // namespace cinnabar::ipc

// Whom a node believes: certificates say who somebody is, and only that node may speak for itself.
// Plain text is for processes of one machine.
#pragma once

#include <openssl/types.h>
#include <array>

#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "cinnabar/result.hpp"
#include "cinnabar/tid.hpp"
#include "ipc/tls/certificate_watcher.hpp"

namespace cinnabar::ipc {

// A number that nobody can guess; never 0.
uint64_t draw_secret();

// As draw_secret(), with one system call for many. Any thread may use it, but no forked child.
class Secrets {
  public:
    uint64_t draw();

  private:
    std::mutex mutex_;
    std::array<uint64_t, 32> stock_ = {};  // getrandom() never returns less for 256 bytes.
    size_t left_ = 0;
};
// node::Transport::proof_of: the first 8 bytes of SHA-256 over the key and text_of(sender).
uint64_t proof_of_key(uint64_t key, NodeId sender);

// Returns whether the address is a unix socket or on the loopback interface.
bool is_of_this_machine(std::string_view address);

// Returns why the identity is not the URI "cinnabar://" + `name`, nor one below that ("node" takes
// "node/3"), or else an empty text. An empty name accepts any.
std::string mismatch_of(const Identity& identity, const std::string& name);
bool is_operator(const Identity& identity);

class Trust {
  public:
    // Errors: invalid_argument (neither certificates nor plain text were chosen, or both; a file is
    // no PEM of its kind), not_found (a file cannot be read), permission (the certificate is not
    // valid now, or not of this key).
    static Result<Trust> make(const GrpcOptions& options, CertificateWatcher::Notify notify = {});

    // Errors: permission (this process's certificate is another's).
    Result<void> check_own(NodeId self) const;
    // No authority has signed the name of a process without a log. So that is a hash of the URI in
    // its certificate and of a random salt, which it shows to those with whom it has a session.
    NodeLife life_without_log() const;
    uint64_t salt() const { return salt_; }

    // Errors: invalid_argument (plain text, and the address is not this machine's).
    Result<void> check_address(const std::string& address) const;
    // Returns the name that the options expect at this address, or an empty one.
    std::string expected_at(const std::string& address) const;

    // Changes that name. With an empty one, only the host is checked. Errors: invalid_argument.
    Result<void> expect_at(const std::string& address, const std::string& name) const;

    // May the other end of a session speak for this life?
    bool is(const Identity& other, const NodeLife& life, uint64_t salt) const;
    // Of a call, which has no salt: that it knows the name of the session tells the rest.
    bool may_be(const Identity& other, NodeId node) const;
    // The program may serve further ports. `caller` is what ServerContext::peer() returns.
    // Errors: permission (plain text, and the caller is not on a loopback address or unix socket).
    Result<void> check_caller(std::string caller) const;
    bool is_plain() const { return !certificates_; }
    // Not with plain text.
    const CertificateWatcher& watcher() const { return *watcher_; }

  private:
    std::shared_ptr<CertificateWatcher> watcher_;
    struct Identities {
        std::mutex mutex;
        std::map<std::string, std::string> by_address;
    };
    std::shared_ptr<Identities> peer_identities_ = std::make_shared<Identities>();
    std::optional<Certificates> certificates_;
    Identity own_;
    uint64_t salt_ = draw_secret();
};

}  // namespace cinnabar::ipc

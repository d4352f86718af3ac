#include "ipc/tls/trust.hpp"

#include <arpa/inet.h>
#include <openssl/crypto.h>
#include <openssl/sha.h>
#include <sys/random.h>

#include <algorithm>
#include <array>
#include <cstdlib>
#include <sstream>
#include <string_view>

#include "base/check.hpp"
#include "ipc/session/address.hpp"

namespace cinnabar::ipc {

namespace {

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

// OpenSSL's newer interface allocates for each digest, and so could fail within a commit.
#pragma GCC diagnostic push
#pragma GCC diagnostic ignored "-Wdeprecated-declarations"
std::array<uint64_t, 4> hash_of(uint64_t secret, std::string_view text) {
    SHA256_CTX state;
    std::array<uint64_t, 4> hash = {};
    SHA256_Init(&state);
    SHA256_Update(&state, &secret, sizeof secret);
    SHA256_Update(&state, text.data(), text.size());
    SHA256_Final(reinterpret_cast<unsigned char*>(hash.data()), &state);
    return hash;
}
#pragma GCC diagnostic pop

NodeLife life_of(const Identity& client, uint64_t salt) {
    const auto hash = hash_of(salt, find_uri(client, "client"));
    return {{NodeId::kWithoutLog | (hash[0] % NodeId::kWithoutLog)},
            static_cast<uint32_t>(hash[1])};
}

// The resolver would take the number modulo 65536. A list has a port in each entry.
bool has_port_out_of_range(const std::string& address) {
    if (is_grpc_unix_socket(address)) return false;
    std::istringstream entries(address);
    for (std::string entry; std::getline(entries, entry, ',');) {
        const size_t colon = entry.rfind(':');
        if (colon == std::string::npos) continue;
        char* end = nullptr;
        const long long port = std::strtoll(entry.c_str() + colon + 1, &end, 10);
        if (*end == 0 && (port < 0 || port > UINT16_MAX)) return true;
    }
    return false;
}

Result<void> check_peer_options(const GrpcOptions& options) {
    if (options.plain_text && !(options.peer_identities.empty() && options.revocation_list.empty()))
        return fail(Errc::invalid_argument,
                    "expected identities and a revocation list need certificates, not plain text");
    for (const auto& [address, name] : options.peer_identities)
        if (std::ranges::count(options.peers, address) == 0 ||
            !(name.starts_with("node") || name.starts_with("client")))
            return fail(Errc::invalid_argument,
                        "cannot expect '" + name + "' at '" + address +
                            "': give a peer's address, and a name such as node/9 or client/NAME");
    return {};
}

}  // namespace

// The whole host: "127.example.org" is none of these, nor is a list.
bool is_of_this_machine(std::string_view address) {
    if (is_grpc_unix_socket(address) || address.starts_with(kUnixScheme)) return true;
    if (address.find(',') != std::string_view::npos) return false;
    if (address.starts_with(kTcpScheme))
        address.remove_prefix(kTcpScheme.size());
    else if (address.starts_with("ipv4:") || address.starts_with("ipv6:"))
        address.remove_prefix(5);
    const std::string host(address.substr(0, address.rfind(':')));
    in_addr number = {};
    return host == "localhost" || host == "[::1]" ||
           (host.starts_with("127.") && ::inet_pton(AF_INET, host.c_str(), &number) == 1);
}

std::string mismatch_of(const Identity& identity, const std::string& name) {
    if (name.empty() || !find_uri(identity, name).empty()) return {};
    return "its certificate " + is_not(identity, name);
}

bool is_operator(const Identity& identity) {
    return has_name(identity, "operator");
}

Result<Trust> Trust::make(const GrpcOptions& options, CertificateWatcher::Notify notify) {
    if (options.plain_text == options.certificates.has_value())
        return fail(Errc::invalid_argument,
                    "configure either certificates or plain text (for this machine only): choose "
                    "one of the two");
    if (auto usable = check_peer_options(options); !usable) return fail(std::move(usable.error()));
    // Otherwise OpenSSL takes itself apart at exit, under threads of gRPC that have not ended yet.
    OPENSSL_init_crypto(OPENSSL_INIT_NO_ATEXIT, nullptr);
    Trust trust;
    trust.certificates_ = options.certificates;
    trust.peer_identities_->by_address = options.peer_identities;
    if (options.plain_text) return trust;
    auto watcher =
        CertificateWatcher::start(with_absolute_paths(*options.certificates),
                                  absolute_or_empty(options.revocation_list), std::move(notify));
    if (!watcher) return fail(std::move(watcher.error()));
    trust.watcher_ = std::move(*watcher);
    trust.own_ = trust.watcher_->identity();
    return trust;
}

Result<void> Trust::check_address(const std::string& address) const {
    if (is_direct(address))
        if (const auto parsed = parse_direct(address); !parsed) return fail(parsed.error());
    if (!is_direct(address) && has_port_out_of_range(address))
        return fail(Errc::invalid_argument,
                    "'" + address + "' has an invalid port: use 0 to 65535");
    if (!is_plain() || is_of_this_machine(without_ucx(address))) return {};
    return fail(
        Errc::invalid_argument,
        "plain text is allowed only on this machine, and '" + address +
            "' is not a local address: use certificates, or an address such as localhost:7000");
}

Result<void> Trust::check_caller(std::string caller) const {
    constexpr std::string_view kEscapedLoopback = "ipv6:%5B::1%5D:";
    if (caller.starts_with(kEscapedLoopback)) caller.replace(0, kEscapedLoopback.size(), "[::1]:");
    if (!is_plain() || is_of_this_machine(caller)) return {};
    return fail(Errc::permission,
                "this node uses plain text, so it accepts only callers on a "
                "loopback address or a unix socket, not '" +
                    caller + "'");
}

std::string Trust::expected_at(const std::string& address) const {
    const std::lock_guard lock(peer_identities_->mutex);
    const auto configured = peer_identities_->by_address.find(address);
    return configured == peer_identities_->by_address.end() ? "" : configured->second;
}

// gRPC's credentials are made when the node opens.
Result<void> Trust::expect_at(const std::string& address, const std::string& name) const {
    if (name == expected_at(address)) return {};
    if (!is_direct(address))
        return fail(Errc::invalid_argument, "the identity at the gRPC address '" + address +
                                                "' is the one of peer_identities: use tcp://");
    GrpcOptions options{.peers = {address}, .plain_text = is_plain()};
    if (!name.empty()) options.peer_identities[address] = name;
    return check_peer_options(options).map([&] {
        const std::lock_guard lock(peer_identities_->mutex);
        name.empty() ? void(peer_identities_->by_address.erase(address))
                     : void(peer_identities_->by_address[address] = name);
    });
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

uint64_t proof_of_key(uint64_t key, NodeId sender) {
    return hash_of(key, text_of(sender))[0];
}

uint64_t Secrets::draw() {
    const std::lock_guard lock(mutex_);
    for (;;) {
        if (left_ == 0) {
            CNB_CHECK(::getrandom(stock_.data(), sizeof stock_, 0) == sizeof stock_);
            left_ = stock_.size();
        }
        if (const uint64_t secret = std::exchange(stock_.at(--left_), 0)) return secret;
    }
}

uint64_t draw_secret() {
    uint64_t secret = 0;
    while (secret == 0) CNB_CHECK(::getrandom(&secret, sizeof secret, 0) == sizeof secret);
    return secret;
}

}  // namespace cinnabar::ipc

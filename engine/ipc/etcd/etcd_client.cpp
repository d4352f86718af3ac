#include "ipc/etcd/etcd_client.hpp"

#include <openssl/crypto.h>

#include <algorithm>
#include <bit>
#include <charconv>
#include <sstream>
#include <string_view>
#include <utility>

#include "ipc/etcd/etcd_quota.hpp"
#include "ipc/tls/pem_files.hpp"
#include "ipc/tls/trust.hpp"

namespace cinnabar::ipc {

namespace {

constexpr std::string_view kEtcdPort = "2379";
constexpr std::chrono::minutes kEtcdTimeoutMax{10};

bool is_tcp_port(std::string_view text) {
    uint16_t port = 0;
    const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), port);
    return error == std::errc() && end == text.data() + text.size() && port != 0;
}

// Accepts an endpoint as etcdctl does, and returns "host:port".
Result<std::string> parse_endpoint(const std::string& given, bool has_tls) {
    const auto refuse = [&](const std::string& why) {
        return fail(Errc::invalid_argument, "the etcd endpoint '" + given + "' " + why);
    };
    std::string address = given;
    const bool is_http = address.starts_with("http://");
    const bool is_https = address.starts_with("https://");
    if (is_http && has_tls) return refuse("is not encrypted, but an authority is given: use https");
    if (is_https && !has_tls) return refuse("needs the authority that signed etcd's certificate");
    if (is_http || is_https) address.erase(0, address.find("//") + 2);
    if (address.ends_with('/')) address.pop_back();
    if (address.ends_with(']') || address.find(':') == std::string::npos)
        address.append(":").append(kEtcdPort);

    const size_t colon = address.rfind(':');
    const std::string_view host(address.data(), colon);
    const bool is_bracketed = host.starts_with('[') && host.ends_with(']');
    if (host.empty() || host.find_first_of(is_bracketed ? "/@" : ":/@") != std::string::npos ||
        !is_tcp_port(std::string_view(address).substr(colon + 1)))
        return refuse("is not of the form host:port, with a port from 1 to 65535");
    if (!has_tls && !is_of_this_machine(address))
        return refuse("is not on this machine, so it needs TLS: give etcd's authority");
    return address;
}

// An entry may itself be a list, as in ETCDCTL_ENDPOINTS.
Result<std::vector<std::string>> parse_endpoints(const EtcdOptions& options) {
    std::vector<std::string> endpoints;
    for (std::string list : options.endpoints) {
        std::ranges::replace(list, ',', ' ');
        std::istringstream words(list);
        for (std::string word; words >> word;) {
            auto address = parse_endpoint(word, !options.certificates.authority.empty());
            if (!address) return fail(std::move(address.error()));
            endpoints.push_back(std::move(*address));
        }
    }
    if (endpoints.empty())
        return fail(Errc::invalid_argument,
                    "no etcd endpoint is given: name at least one, such as localhost:2379");
    return endpoints;
}

Error error_from_etcd(const std::string& endpoint, const std::string& said) {
    const std::string etcd = "etcd at " + endpoint;
    if (said.find("database space exceeded") != std::string::npos)
        return fail(Errc::full, etcd +
                                    " is over its quota: compact and defragment it, and then run "
                                    "'etcdctl alarm disarm'")
            .value();
    if (said.find("too many operations") != std::string::npos ||
        said.find("request is too large") != std::string::npos)
        return fail(Errc::over_limit, etcd + " refuses a request (" + said +
                                          "): raise its --max-txn-ops or --max-request-bytes")
            .value();
    if (said.find("etcdserver: permission denied") != std::string::npos ||
        said.find("etcdserver: user name is empty") != std::string::npos)
        return fail(Errc::permission, etcd + " denies access (" + said +
                                          "): let the user that the client certificate names read "
                                          "and write the key prefix")
            .value();
    return fail(Errc::unavailable, etcd + " is unavailable: " + said).value();
}

}  // namespace

Result<std::unique_ptr<EtcdClient>> EtcdClient::make(const EtcdOptions& options) {
    const Certificates& files = options.certificates;
    if (files.certificate.empty() != files.key.empty() ||
        (files.authority.empty() && !files.key.empty()))
        return fail(Errc::invalid_argument,
                    "a client certificate for etcd needs all of authority, certificate and key");
    if (options.timeout.count() <= 0 || options.timeout > kEtcdTimeoutMax)
        return fail(Errc::invalid_argument, "the timeout for etcd must be from 1 ms to 10 minutes");
    auto endpoints = parse_endpoints(options);
    if (!endpoints) return fail(std::move(endpoints.error()));
    // Otherwise OpenSSL cleans up at exit, under threads of gRPC that have not ended yet.
    OPENSSL_init_crypto(OPENSSL_INIT_NO_ATEXIT, nullptr);
    std::unique_ptr<EtcdClient> client(new EtcdClient(options, std::move(*endpoints)));
    if (auto read = client->read_credentials(); !read) return fail(std::move(read.error()));
    auto channel = load_grpc().and_then([](auto* module) { return module->make_etcd_channel(); });
    if (!channel) return fail(std::move(channel.error()));
    client->channel_ = std::move(*channel);
    return client;
}

EtcdClient::EtcdClient(const EtcdOptions& options, std::vector<std::string> endpoints)
    : endpoints_(std::move(endpoints)),
      configured_(endpoints_.size()),
      certificates_(with_absolute_paths(options.certificates)),
      timeout_(options.timeout) {}

Result<void> EtcdClient::read_credentials() {
    if (certificates_.authority.empty()) return {};
    if (certificates_.certificate.empty())
        return read_authority(certificates_.authority).map([&](const std::string& authority) {
            pem_.authority = authority;
        });
    return read_pem_files(certificates_, "").map([&](const PemFiles& pem) { pem_ = pem; });
}

Result<etcd::TxnResponse> EtcdClient::run(const etcd::TxnRequest& request) {
    if (!channel_->is_connected()) channel_->connect(endpoint(), pem_);
    etcd::TxnResponse response;
    Result<void> done = channel_->call("/etcdserverpb.KV/Txn", request, response, timeout_);
    // A member may advertise an address, such as localhost, that leads elsewhere from here.
    if (done && !is_endpoint_configured() && response.header().cluster_id() != cluster_id_)
        done = fail(Errc::unavailable, "another cluster answers there");
    if (done) return response;
    Error error = error_from_etcd(endpoint(), done.error().message);
    next_endpoint();
    // The certificates may have been renewed. If they are invalid now, the last ones stay in use.
    if (const auto read = read_credentials(); !read) error.message += "; " + read.error().message;
    return fail(std::move(error));
}

void EtcdClient::learn_members() {
    etcd::MemberListResponse list;
    if (!ask("/etcdserverpb.Cluster/MemberList", list)) return;
    cluster_id_ = list.header().cluster_id();
    if (!is_endpoint_configured())
        std::swap(endpoints_[configured_], endpoints_[std::exchange(current_, configured_)]);
    endpoints_.resize(std::max(configured_, current_ + 1));
    for (const auto& member : list.members())
        for (const std::string& url : member.client_urls()) {
            const auto address = parse_endpoint(url, !certificates_.authority.empty());
            if (address && !member.is_learner() && std::ranges::count(endpoints_, *address) == 0)
                endpoints_.push_back(*address);
        }
}

std::optional<EtcdClient::Space> EtcdClient::read_space() {
    etcd::StatusResponse status;
    if (!ask("/etcdserverpb.Maintenance/Status", status)) return {};
    // A page that does not answer delays commits, so only calls 1, 2, 4, 8 and so on try it.
    if (quota_attempts_ && std::has_single_bit(++*quota_attempts_))
        if (const auto quota = read_etcd_quota(endpoint(), certificates_)) {
            quota_bytes_ = *quota;
            quota_attempts_.reset();
        }
    return Space{status.db_size(), status.db_size_in_use(), quota_bytes_};
}

bool EtcdClient::ask(const char* method, google::protobuf::MessageLite& response) {
    return channel_->is_connected() &&
           channel_->call(method, etcd::EmptyRequest(), response, timeout_);
}

void EtcdClient::next_endpoint() {
    channel_->disconnect();
    recheck_quota();
    current_ = (current_ + 1) % endpoints_.size();
}

}  // namespace cinnabar::ipc

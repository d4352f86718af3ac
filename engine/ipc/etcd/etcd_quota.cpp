#include "ipc/etcd/etcd_quota.hpp"

#include <openssl/err.h>
#include <openssl/ssl.h>
#include <poll.h>

#include <charconv>
#include <chrono>
#include <memory>
#include <string_view>

namespace cinnabar::ipc {

namespace {

using BioChain = std::unique_ptr<BIO, void (*)(BIO*)>;

// The endpoint has the form host:port.
bool require_host(X509_VERIFY_PARAM* rules, const std::string& endpoint) {
    std::string host = endpoint.substr(0, endpoint.rfind(':'));
    if (host.starts_with('[')) host = host.substr(1, host.size() - 2);
    return X509_VERIFY_PARAM_set1_ip_asc(rules, host.c_str()) == 1 ||
           X509_VERIFY_PARAM_set1_host(rules, host.c_str(), host.size()) == 1;
}

BioChain unconnected_chain(const std::string& endpoint, const Certificates& files) {
    if (files.authority.empty()) return {BIO_new(BIO_s_connect()), BIO_free_all};
    const std::unique_ptr<SSL_CTX, void (*)(SSL_CTX*)> tls(SSL_CTX_new(TLS_client_method()),
                                                           SSL_CTX_free);
    if (!tls || !require_host(SSL_CTX_get0_param(tls.get()), endpoint))
        return {nullptr, BIO_free_all};
    SSL_CTX_set_default_passwd_cb(tls.get(), [](char*, int, int, void*) { return -1; });
    SSL_CTX_set_verify(tls.get(), SSL_VERIFY_PEER, nullptr);
    SSL_CTX_load_verify_file(tls.get(), files.authority.c_str());
    if (!files.key.empty()) {
        SSL_CTX_use_certificate_chain_file(tls.get(), files.certificate.c_str());
        SSL_CTX_use_PrivateKey_file(tls.get(), files.key.c_str(), SSL_FILETYPE_PEM);
    }
    return {BIO_new_ssl_connect(tls.get()), BIO_free_all};
}

std::string read_metrics_page(BIO* chain, const std::string& endpoint) {
    const auto deadline = std::chrono::steady_clock::now() + std::chrono::seconds(2);
    const auto repeated = [&](const auto& call) {
        while (std::chrono::steady_clock::now() < deadline) {
            if (const int bytes = call(); bytes > 0 || !BIO_should_retry(chain)) return bytes;
            pollfd socket = {static_cast<int>(BIO_get_fd(chain, nullptr)), POLLOUT, 0};
            if (BIO_should_read(chain)) socket.events = POLLIN;
            ::poll(&socket, 1, 100);
        }
        return 0;
    };
    BIO_ctrl(chain, BIO_C_SET_CONNECT, 0, std::string(endpoint).data());
    BIO_set_nbio(chain, 1);
    std::string page;
    if (repeated([&] { return BIO_puts(chain, "GET /metrics HTTP/1.0\r\n\r\n"); }) <= 0)
        return page;
    char piece[16 << 10];
    for (int bytes = 0;
         (bytes = repeated([&] { return BIO_read(chain, piece, sizeof piece); })) > 0;)
        page.append(piece, static_cast<size_t>(bytes));
    return page;
}

}  // namespace

std::optional<int64_t> read_etcd_quota(const std::string& endpoint, const Certificates& files) {
    constexpr std::string_view kMetric = "\netcd_server_quota_backend_bytes ";
    std::string page;
    if (const BioChain chain = unconnected_chain(endpoint, files))
        page = read_metrics_page(chain.get(), endpoint);
    ERR_clear_error();
    const size_t begin = page.find(kMetric);
    const size_t end = begin == std::string::npos ? begin : page.find('\n', begin + 1);
    if (end == std::string::npos) return {};
    double bytes = 0;
    std::from_chars(&page[begin + kMetric.size()], &page[end], bytes);
    // A negative quota is none.
    return bytes > 0 && bytes < 1e18 ? static_cast<int64_t>(bytes) : INT64_MAX;
}

}  // namespace cinnabar::ipc

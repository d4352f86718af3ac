#include "cinnabar/metrics.hpp"

#include <netdb.h>
#include <prometheus/collectable.h>
#include <prometheus/exposer.h>
#include <prometheus/metric_family.h>
#include <sys/socket.h>

#include <cerrno>
#include <cstdint>
#include <cstdlib>
#include <sstream>
#include <system_error>
#include <utility>

#include "log/metrics/log_families.hpp"
#include "node/operator/metric_families.hpp"
#include "os/file.hpp"
#include "raft/metrics.hpp"

namespace cinnabar {

namespace {

prometheus::ClientMetric converted(const Durations& from) {
    prometheus::ClientMetric metric;
    metric.histogram.sample_count = from.count;
    metric.histogram.sample_sum = from.sum.count();
    for (size_t i = 0; i < Durations::kBounds; ++i)
        metric.histogram.bucket.push_back(
            {from.at_most[i], std::chrono::duration<double>(Durations::bound(i)).count()});
    return metric;
}

prometheus::MetricFamily converted(const log::MetricFamily& from) {
    using enum prometheus::MetricType;
    if (from.histogram) return {from.name, from.help, Histogram, {converted(*from.histogram)}};
    prometheus::MetricFamily family{from.name, from.help, from.is_counter() ? Counter : Gauge, {}};
    for (const auto& [value, count] : from.counts) {
        prometheus::ClientMetric& metric = family.metric.emplace_back();
        if (!from.label.empty()) metric.label = {{from.label, value}};
        metric.counter.value = metric.gauge.value = static_cast<double>(count);
    }
    return family;
}

class Collector final : public prometheus::Collectable {
  public:
    explicit Collector(std::function<log::MetricFamilies()> read) : read_(std::move(read)) {}

    std::vector<prometheus::MetricFamily> Collect() const override {
        std::vector<prometheus::MetricFamily> families;
        for (const log::MetricFamily& family : read_()) families.push_back(converted(family));
        return families;
    }

  private:
    const std::function<log::MetricFamilies()> read_;
};

// The HTTP server would take a port modulo 2^32. It also accepts a bare port, and a list.
bool has_invalid_port(const std::string& address) {
    std::istringstream entries(address);
    for (std::string entry; std::getline(entries, entry, ',');) {
        const long long port = std::strtoll(entry.c_str() + (entry.rfind(':') + 1), nullptr, 10);
        if (port < 0 || port > UINT16_MAX) return true;
    }
    return false;
}

// The HTTP server gives no reason when it cannot listen, so this binds the address itself.
std::string why_not_listening(const std::string& address) {
    const size_t colon = address.rfind(':');
    std::string host = colon == address.npos ? "0.0.0.0" : address.substr(0, colon);
    const std::string port = address.substr(colon + 1);
    const bool has_brackets = host.starts_with('[') && host.ends_with(']');
    if (has_brackets) host = host.substr(1, host.size() - 2);
    if (host.empty() || host.find_first_of("[]/,") != host.npos ||
        has_brackets != (host.find(':') != host.npos) || port.empty() ||
        port.find_first_not_of("0123456789") != port.npos)
        return "write HOST:PORT, such as 127.0.0.1:9464; only an IPv6 host has brackets";

    addrinfo hints = {}, *found = nullptr;
    hints.ai_socktype = SOCK_STREAM;
    if (const int error = ::getaddrinfo(host.c_str(), port.c_str(), &hints, &found); error != 0)
        return std::string("the host was not found: ") + ::gai_strerror(error);
    const std::unique_ptr<addrinfo, void (*)(addrinfo*)> all(found, ::freeaddrinfo);
    while (found->ai_family != AF_INET && found->ai_next != nullptr) found = found->ai_next;

    const auto probe =
        os::Descriptor::adopt(::socket(found->ai_family, SOCK_STREAM | SOCK_CLOEXEC, 0));
    const int yes = 1;
    if (!probe.valid() ||
        ::setsockopt(probe.get(), SOL_SOCKET, SO_REUSEADDR, &yes, sizeof yes) != 0 ||
        ::bind(probe.get(), found->ai_addr, found->ai_addrlen) != 0) {
        if (errno == EADDRINUSE) return "the address is in use";
        if (errno == EADDRNOTAVAIL) return "the host is not an address of this machine";
        return std::generic_category().message(errno);
    }
    if (found->ai_family != AF_INET6) return "the HTTP server of prometheus-cpp did not start";
    return "the installed prometheus-cpp cannot listen on IPv6; use an IPv4 address, such as "
           "127.0.0.1:" +
           port;
}

}  // namespace

std::string metrics_text(Node& node) {
    return node::metrics_as_text(node);
}

// The exposer is destroyed first, which waits for its scrapes.
struct MetricsServer::Parts {
    static Result<std::unique_ptr<MetricsServer>> serve(const std::string& address,
                                                        std::function<log::MetricFamilies()> read);

    std::shared_ptr<prometheus::Collectable> collector;
    std::unique_ptr<prometheus::Exposer> exposer;
};

MetricsServer::MetricsServer(std::unique_ptr<Parts> parts) : parts_(std::move(parts)) {}
MetricsServer::~MetricsServer() = default;

Result<std::unique_ptr<MetricsServer>> MetricsServer::open(
    Node& node, const std::string& address, std::function<void(NodeCounters&)> amend) {
    return Parts::serve(address, [&node, amend = std::move(amend)] {
        NodeCounters now = node.counters();
        if (amend) amend(now);
        return node::metric_families(now, node.log());
    });
}

Result<std::unique_ptr<MetricsServer>> MetricsServer::open(const Log& log,
                                                           const std::string& address) {
    return Parts::serve(address, [&log] { return log::metric_families(&log); });
}

Result<std::unique_ptr<MetricsServer>> MetricsServer::open(const RaftLog& raft,
                                                           const std::string& address) {
    return Parts::serve(address, [&raft] { return raft::metric_families(raft); });
}

Result<std::unique_ptr<MetricsServer>> MetricsServer::Parts::serve(
    const std::string& address, std::function<log::MetricFamilies()> read) {
    if (has_invalid_port(address))
        return fail(Errc::io,
                    "cannot serve metrics at '" + address + "': the port must be 0 to 65535");
    try {
        auto parts = std::make_unique<Parts>();
        parts->collector = std::make_shared<Collector>(std::move(read));
        parts->exposer = std::make_unique<prometheus::Exposer>(address);
        parts->exposer->RegisterCollectable(parts->collector);
        return std::unique_ptr<MetricsServer>(new MetricsServer(std::move(parts)));
    } catch (const std::exception&) {
        return fail(Errc::io,
                    "cannot serve metrics at '" + address + "': " + why_not_listening(address));
    }
}

int MetricsServer::port() const {
    return parts_->exposer->GetListeningPorts().at(0);
}

}  // namespace cinnabar

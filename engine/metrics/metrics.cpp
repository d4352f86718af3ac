#include "cinnabar/metrics.hpp"

#include <prometheus/collectable.h>
#include <prometheus/exposer.h>
#include <prometheus/metric_family.h>

#include <cstdint>
#include <cstdlib>
#include <sstream>
#include <utility>

#include "node/operator/metric_families.hpp"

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

prometheus::MetricFamily converted(const node::MetricFamily& from) {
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
    Collector(Node& node, std::function<void(NodeCounters&)> amend)
        : node_(node), amend_(std::move(amend)) {}

    std::vector<prometheus::MetricFamily> Collect() const override {
        NodeCounters now = node_.counters();
        if (amend_) amend_(now);
        std::vector<prometheus::MetricFamily> families;
        for (const node::MetricFamily& family : node::metric_families(now, node_.log()))
            families.push_back(converted(family));
        return families;
    }

  private:
    Node& node_;
    const std::function<void(NodeCounters&)> amend_;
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

}  // namespace

std::string metrics_text(Node& node) {
    return node::metrics_as_text(node);
}

// The exposer is destroyed first, which waits for its scrapes.
struct MetricsServer::Parts {
    std::shared_ptr<prometheus::Collectable> collector;
    std::unique_ptr<prometheus::Exposer> exposer;
};

MetricsServer::MetricsServer(std::unique_ptr<Parts> parts) : parts_(std::move(parts)) {}
MetricsServer::~MetricsServer() = default;

Result<std::unique_ptr<MetricsServer>> MetricsServer::open(
    Node& node, const std::string& address, std::function<void(NodeCounters&)> amend) {
    if (has_invalid_port(address))
        return fail(Errc::io,
                    "cannot serve metrics at '" + address + "': the port must be 0 to 65535");
    try {
        auto parts = std::make_unique<Parts>();
        parts->collector = std::make_shared<Collector>(node, std::move(amend));
        parts->exposer = std::make_unique<prometheus::Exposer>(address);
        parts->exposer->RegisterCollectable(parts->collector);
        return std::unique_ptr<MetricsServer>(new MetricsServer(std::move(parts)));
    } catch (const std::exception&) {
        return fail(Errc::io,
                    "cannot serve metrics at '" + address +
                        "': the address is in use, or is not a HOST:PORT of this machine");
    }
}

int MetricsServer::port() const {
    return parts_->exposer->GetListeningPorts().at(0);
}

}  // namespace cinnabar

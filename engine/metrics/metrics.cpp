#include "cinnabar/metrics.hpp"

#include <prometheus/collectable.h>
#include <prometheus/exposer.h>
#include <prometheus/metric_family.h>
#include <prometheus/text_serializer.h>

#include <cstdint>
#include <cstdlib>
#include <sstream>
#include <utility>

namespace cinnabar {

namespace {

using prometheus::MetricFamily;

// A counter if its name says so, else a gauge.
MetricFamily family(const std::string& name, const char* help, const std::string& label,
                    const NodeCounters::Counts& counts) {
    using enum prometheus::MetricType;
    MetricFamily family{"cinnabar_" + name, help, name.ends_with("_total") ? Counter : Gauge, {}};
    for (const auto& [value, count] : counts) {
        prometheus::ClientMetric& metric = family.metric.emplace_back();
        if (!label.empty()) metric.label = {{label, value}};
        metric.counter.value = metric.gauge.value = static_cast<double>(count);
    }
    return family;
}
MetricFamily family(const std::string& name, const char* help, uint64_t count) {
    return family(name, help, "", {{"", count}});
}

class Collector final : public prometheus::Collectable {
  public:
    explicit Collector(Node& node, std::function<void(NodeCounters&)> amend = {})
        : node_(node), amend_(std::move(amend)) {}

    std::vector<MetricFamily> Collect() const override {
        NodeCounters now = node_.counters();
        if (amend_) amend_(now);
        const auto oldest_s = static_cast<uint64_t>(now.oldest_in_doubt / std::chrono::seconds(1));
        std::vector<MetricFamily> families = {
            family("transactions", "Transactions in progress, by state", "state", now.transactions),
            family("in_doubt_oldest_seconds", "Age of the oldest in-doubt transaction", oldest_s),
            family("outcomes_total", "Transactions completed at this node, by outcome", "outcome",
                   {{"committed", now.committed}, {"aborted", now.aborted}}),
            family("forces_total", "Log forces by the commit protocol", now.forces),
            family("messages_sent_total", "Protocol messages sent to other nodes, by type", "type",
                   now.messages_sent),
            family("refused_total", "Rejected sessions, calls and messages, by reason", "reason",
                   now.refused),
            family("alarms_total", "Events that need an operator's attention", now.alarms),
            family("breadcrumbs", "Breadcrumbs (resources held for transactions), by kind", "kind",
                   now.breadcrumbs_held),
            family("breadcrumbs_reclaimed_total",
                   "Breadcrumbs (resources held for transactions) reclaimed, by kind", "kind",
                   now.breadcrumbs_reclaimed),
            family("peers", "Nodes with an open session", now.peers),
            family("draining", "1 if the node is draining and accepts no new transactions",
                   now.is_draining)};
        if (const Log* log = node_.log())
            families.push_back(
                family("log_segments_free", "Free segments in the pool", log->segments_free()));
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
    return prometheus::TextSerializer().Serialize(Collector(node).Collect());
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

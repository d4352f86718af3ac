#include "metrics.hpp"

#include <prometheus/collectable.h>
#include <prometheus/exposer.h>
#include <prometheus/metric_family.h>

#include <utility>

namespace cinnabar::tool {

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
    Collector(const Log& log, std::function<NodeCounters()> count)
        : log_(log), count_(std::move(count)) {}

    std::vector<MetricFamily> Collect() const override {
        const NodeCounters now = count_();
        const auto oldest_s = static_cast<uint64_t>(now.oldest_in_doubt / std::chrono::seconds(1));
        return {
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
                   now.is_draining),
            family("log_segments_free", "Free segments in the pool", log_.segments_free())};
    }

  private:
    const Log& log_;
    const std::function<NodeCounters()> count_;
};

}  // namespace

Result<Metrics> expose(const std::string& address, const Log& log,
                       std::function<NodeCounters()> count) {
    struct Server {
        explicit Server(const std::string& at) : exposer(at) {}
        std::shared_ptr<Collector> collector;
        prometheus::Exposer exposer;
    };
    try {
        const auto server = std::make_shared<Server>(address);
        server->collector = std::make_shared<Collector>(log, std::move(count));
        server->exposer.RegisterCollectable(server->collector);
        return Metrics{server->exposer.GetListeningPorts().at(0), server};
    } catch (const std::exception&) {
        return fail(Errc::io,
                    "cannot serve metrics at '" + address +
                        "': the address is in use, or is not a HOST:PORT of this machine");
    }
}

}  // namespace cinnabar::tool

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
            family("transactions", "Under way", "state", now.transactions),
            family("in_doubt_oldest_seconds", "Age of the oldest one in doubt", oldest_s),
            family("outcomes_total", "Transactions that are over here", "outcome",
                   {{"committed", now.committed}, {"aborted", now.aborted}}),
            family("forces_total", "Log forces of the protocol", now.forces),
            family("messages_sent_total", "To other nodes", "type", now.messages_sent),
            family("refused_total", "Sessions, calls and messages", "reason", now.refused),
            family("alarms_total", "What an operator has to look at", now.alarms),
            family("breadcrumbs", "Held", "kind", now.breadcrumbs_held),
            family("breadcrumbs_reclaimed_total", "Given back", "kind", now.breadcrumbs_reclaimed),
            family("peers", "Nodes with which there is a session", now.peers),
            family("draining", "1: it takes no new transactions", now.is_draining),
            family("log_segments_free", "Of the pool", log_.segments_free())};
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
        return fail(Errc::io, "cannot serve metrics at '" + address +
                                  "': the address is in use, or no HOST:PORT of this machine");
    }
}

}  // namespace cinnabar::tool

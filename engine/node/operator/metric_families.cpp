#include "node/operator/metric_families.hpp"

#include <charconv>

namespace cinnabar::node {

namespace {

MetricFamily family(const std::string& name, const char* help, const char* label,
                    const NodeCounters::Counts& counts) {
    return {"cinnabar_" + name, help, label, counts};
}
MetricFamily family(const std::string& name, const char* help, uint64_t count) {
    return family(name, help, "", {{"", count}});
}
MetricFamily family(const std::string& name, const char* help, const Durations& histogram) {
    return {"cinnabar_" + name, help, "", {}, histogram};
}

// It does not depend on the program's locale.
std::string text_of_seconds(std::chrono::duration<double> time) {
    std::array<char, 32> digits = {};
    return {digits.data(),
            std::to_chars(digits.data(), digits.data() + digits.size(), time.count()).ptr};
}

std::string histogram_as_text(const std::string& name, const Durations& histogram) {
    const std::string count = std::to_string(histogram.count) + "\n";
    std::string text = "# TYPE " + name + " histogram\n";
    for (size_t i = 0; i < Durations::kBounds; ++i)
        text += name + "_bucket{le=\"" + text_of_seconds(Durations::bound(i)) + "\"} " +
                std::to_string(histogram.at_most[i]) + "\n";
    text += name + "_bucket{le=\"+Inf\"} " + count;
    text += name + "_sum " + text_of_seconds(histogram.sum) + "\n";
    return text + name + "_count " + count;
}

// The kind of a breadcrumb is the program's text.
std::string escaped(const std::string& label_value) {
    std::string text;
    for (const char one : label_value) {
        if (one == '\\' || one == '"' || one == '\n') text += '\\';
        text += one == '\n' ? 'n' : one;
    }
    return text;
}

}  // namespace

std::vector<MetricFamily> metric_families(const NodeCounters& now, const Log* log) {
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
               now.is_draining ? 1 : 0),
        family("lock_requests_waiting", "Requests that wait for a lock", now.lock_requests_waiting),
        family("lock_wait_seconds", "Waits for locks that have ended", now.lock_waits),
        family("deadlocks_total", "Victims of deadlocks, by rule", "rule", now.deadlocks),
        family("calls_shed_total", "Calls that failed after an abort or a deadline",
               now.calls_shed),
        family("call_seconds", "Calls to other nodes, until their result", now.calls),
        family("handler_seconds", "Calls from other nodes, until their answer", now.handlers),
        family("commit_seconds", "Commits that this node has requested", now.commits)};
    if (now.certificate_expiry)
        families.push_back(
            family("certificate_expiry_timestamp_seconds", "When the certificate in use expires",
                   static_cast<uint64_t>(now.certificate_expiry->time_since_epoch().count())));
    if (log != nullptr)
        families.push_back(
            family("log_segments_free", "Free segments in the pool", log->segments_free()));
    return families;
}

std::string metrics_as_text(Node& node) {
    std::string text;
    for (const MetricFamily& family : metric_families(node.counters(), node.log())) {
        text += "# HELP " + family.name + " " + family.help + "\n";
        if (family.histogram) {
            text += histogram_as_text(family.name, *family.histogram);
            continue;
        }
        text += "# TYPE " + family.name + (family.is_counter() ? " counter\n" : " gauge\n");
        for (const auto& [value, count] : family.counts) {
            text += family.name;
            if (!family.label.empty()) text += "{" + family.label + "=\"" + escaped(value) + "\"}";
            text += " " + std::to_string(count) + "\n";
        }
    }
    return text;
}

}  // namespace cinnabar::node

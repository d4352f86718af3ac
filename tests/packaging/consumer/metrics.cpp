// A program that exports the metrics of a node without a log, built on an installation.
#include <cinnabar/metrics.hpp>

int main() {
    const auto node = cinnabar::Node::open_without_log({});
    if (!node) return 1;
    const auto server = cinnabar::MetricsServer::open(**node, "127.0.0.1:0");
    const std::string text = cinnabar::metrics_text(**node);
    const bool has_gauge =
        text.find("cinnabar_transactions{state=\"in_doubt\"} 0") != std::string::npos;
    return server && (*server)->port() != 0 && has_gauge ? 0 : 1;
}

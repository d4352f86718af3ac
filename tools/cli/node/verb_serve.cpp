// cinnabar serve --config FILE: a node without services, which coordinates for others.
#include <atomic>
#include <csignal>
#include <memory>
#include <utility>

#include "base/escape.hpp"
#include "cinnabar/log_metrics.hpp"
#include "cinnabar/metrics.hpp"
#include "cinnabar/rpc.hpp"
#include "config.hpp"
#include "grpc_support.hpp"
#include "journal.hpp"
#include "node_health.hpp"
#include "node_verbs.hpp"
#include "output.hpp"
#include "pool_options.hpp"
#include "service_manager.hpp"

namespace cinnabar::tool {

namespace {

// After the drain, the node sends its last messages and closes its pool.
constexpr std::chrono::seconds kTimeToClose{60};

sigset_t signal_set(std::initializer_list<int> numbers) {
    sigset_t signals;
    ::sigemptyset(&signals);
    for (const int number : numbers) ::sigaddset(&signals, number);
    return signals;
}

// A second SIGINT or SIGTERM ends the waiting. A SIGHUP stays blocked.
void drain(Node& node, std::chrono::seconds time) {
    journal().info("shutdown requested: draining for at most {} s", time.count());
    const auto until = std::chrono::steady_clock::now() + time;
    const sigset_t signals = signal_set({SIGINT, SIGTERM});
    const timespec a_while{.tv_sec = 0, .tv_nsec = 20'000'000};
    while (!node.drain({}))
        if (std::chrono::steady_clock::now() >= until ||
            ::sigtimedwait(&signals, nullptr, &a_while) > 0)
            return journal().warn(
                "shutting down with {} unfinished; in-doubt participants block until this node is "
                "back",
                count_text(node.transactions().size(), "transaction"));
    journal().info("drained");
}

Result<std::unique_ptr<MetricsServer>> serve_metrics(Node& node, const std::string& address) {
    if (address.empty()) return nullptr;
    return MetricsServer::open(node, address, [](NodeCounters& counters) {
        counters.refused["handshake"] = failed_grpc_handshakes();
    });
}

Result<std::unique_ptr<HealthServer>> serve_health(NodeHealth& health, const std::string& address) {
    if (address.empty()) return nullptr;
    auto server =
        HealthServer::open(address, [&health](Probe probe) { return health.check(probe); });
    if (server) journal().info("health at port {}, /health and /ready", (*server)->port());
    return server;
}

// Logs a failure of the pool while it waits, unless that is known.
int next_signal(const sigset_t& signals, Node& node, bool& has_failed) {
    for (const timespec second = {1, 0};;) {
        const int signal = ::sigtimedwait(&signals, nullptr, &second);
        if (sync_status(*node.log()).has_failed && !std::exchange(has_failed, true))
            journal().error("a sync of the pool has failed; repair the disk, and restart the node");
        if (signal > 0) return signal;
    }
}

struct Serve {
    std::string file;
    bool restored = false;
    bool json = false;

    Result<void> run() const {
        // Threads inherit the mask, so only this one takes the signals, when the node is ready.
        const sigset_t signals = signal_set({SIGHUP, SIGINT, SIGTERM});
        ::pthread_sigmask(SIG_BLOCK, &signals, nullptr);
        std::signal(SIGPIPE, SIG_IGN);  // The node outlives the reader of its log.
        auto config = read_config(file);
        if (!config) return fail(config.error());
        journal().set_level(config->log_level);
        capture_grpc_log();
        NodeHealth health;
        const auto probes = serve_health(health, config->health);
        if (!probes) return fail(probes.error());
        config->node.restored = restored;
        std::atomic<uint64_t> alarms = 0;
        config->node.on_alarm = [&](const std::string& what) {
            ++alarms;
            journal().error("{}", inert(what));
        };
        config->node.on_notice = [](const std::string& what) { journal().info("{}", inert(what)); };
        auto opened = RpcNode::open(config->pool, config->node, config->calls);
        if (!opened) return fail(opened.error());
        Node& node = (*opened)->node();
        auto metrics = serve_metrics(node, config->metrics);
        if (!metrics) return fail(metrics.error());
        const auto port = (*opened)->serve(config->listen);
        if (!port) return fail(port.error());
        if (config->listen.ends_with(":0"))
            config->listen.replace(config->listen.size() - 1, 1, std::to_string(*port));
        {
            const NodeHealth::Serving serving(health, node);
            const std::string status =
                "node " + text_of(node.life()) + " serves at " + config->listen;
            journal().info("{}; {}", inert(status), node.log()->medium().sentence());
            announce(node, config->listen, *metrics ? (*metrics)->port() : 0,
                     *probes ? (*probes)->port() : 0);
            notify_ready(status);
            for (bool has_failed = false; next_signal(signals, node, has_failed) == SIGHUP;) {
                notify_reloading();
                reload(*config);
                notify_ready(status);
            }
            notify_stopping("draining", config->drain + kTimeToClose);
            drain(node, config->drain);
        }
        metrics->reset();
        const uint64_t before_close = alarms;
        opened->reset();
        if (alarms == before_close) return {};
        return fail(Errc::io, "the node did not close cleanly: see the error above");
    }

    void announce(const Node& node, const std::string& address, int metrics_port,
                  int health_port) const {
        if (metrics_port != 0) journal().info("metrics at port {}, /metrics", metrics_port);
        if (!json) return;
        Json out = document(*node.log());
        out["life"] = text_of(node.life());
        out["address"] = address;
        out["metrics_port"] = metrics_port;
        out["health_port"] = health_port;
        put_json(out);
        (void)flush_output();
    }

    void reload(const ServeConfig& running) const {
        const auto config = read_config(file);
        if (!config)
            return journal().error("{}; the node keeps its settings",
                                   inert(config.error().message));
        journal().set_level(config->log_level);
        journal().info("reloaded log_level from {}", in_quotes(file));
        if (config->fixed_keys != running.fixed_keys)
            journal().warn("{} has other changes than log_level; restart the node to apply them",
                           in_quotes(file));
    }
};

}  // namespace

void add_serve(CLI::App& program, Chosen& chosen) {
    auto* app = program.add_subcommand(
        "serve",
        "Run a node that coordinates transactions for other processes, until SIGTERM or SIGINT");
    app->footer(
        "A minimal FILE, for a pool made by cinnabar create:\n"
        "  id = 1\n"
        "  pool = \"node.pool\"\n"
        "  listen = \"tcp://localhost:7000\"\n"
        "  plain_text = true\n"
        "\n"
        "SIGHUP reloads log_level from FILE.\n");
    auto verb = std::make_shared<Serve>();
    app->add_option("--config", verb->file, "TOML")->required()->type_name("FILE");
    app->add_flag("--restored", verb->restored,
                  "The pool was restored from a backup, salvaged or recreated; pass this on the "
                  "first start only");
    add_json_option(*app, verb->json);
    run_when_chosen(*app, chosen, [verb] {
        const auto done = verb->run();
        return done ? end_with(ExitCode::ok, verb->json) : end_with(done.error(), verb->json);
    });
}

}  // namespace cinnabar::tool

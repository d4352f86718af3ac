// cinnabar serve --config FILE: a node without services, which coordinates for others.
#include <grpc/support/log.h>
#include <spdlog/sinks/stdout_color_sinks.h>
#include <spdlog/spdlog.h>

#include <atomic>
#include <csignal>
#include <memory>

#include "base/escape.hpp"
#include "cinnabar/metrics.hpp"
#include "config.hpp"
#include "node_verbs.hpp"
#include "output.hpp"
#include "pool_options.hpp"

namespace cinnabar::tool {

namespace {

// Never destroyed: threads of gRPC outlive main().
spdlog::logger& journal() {
    static auto* const logger =
        new spdlog::logger("", std::make_shared<spdlog::sinks::stderr_color_sink_mt>());
    return *logger;
}

// Who has no certificate of the authority never comes as far as the node: gRPC's own log line is
// all that tells of him.
std::atomic<uint64_t> failed_handshakes = 0;
void hear_grpc(gpr_log_func_args* line) {
    static std::atomic<std::time_t> last_told = 0;
    // Certificates name nodes, not hosts.
    if (std::string_view(line->message).starts_with("No match found for server name")) return;
    const bool is_handshake = std::string_view(line->message).starts_with("Handshake failed");
    failed_handshakes += is_handshake;
    const std::time_t now = std::time(nullptr);
    if (!is_handshake || last_told.exchange(now) != now)
        journal().warn("gRPC: {}", inert(line->message));
}

// Before any thread is there, which would take them.
sigset_t hold_stop_signals() {
    sigset_t signals;
    ::sigemptyset(&signals);
    for (const int signal : {SIGINT, SIGTERM}) ::sigaddset(&signals, signal);
    ::pthread_sigmask(SIG_BLOCK, &signals, nullptr);
    return signals;
}

// A second signal ends the waiting.
void drain_when_told(Node& node, const sigset_t& signals, std::chrono::seconds time) {
    int signal = 0;
    ::sigwait(&signals, &signal);
    journal().info("shutdown requested: draining for at most {} s", time.count());
    const auto until = std::chrono::steady_clock::now() + time;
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

struct Serve {
    std::string file;
    bool restored = false;
    bool json = false;

    Result<void> run() const {
        auto config = read_config(file);
        if (!config) return fail(config.error());
        const sigset_t signals = hold_stop_signals();
        std::signal(SIGPIPE, SIG_IGN);  // who read its log is gone: others still need it
        gpr_set_log_function(hear_grpc);
        config->node.restored = restored;
        std::atomic<uint64_t> alarms = 0;
        config->node.on_alarm = [&](const std::string& what) {
            ++alarms;
            journal().error("{}", inert(what));
        };
        config->node.on_notice = [](const std::string& what) { journal().info("{}", inert(what)); };
        auto opened = GrpcNode::open(config->pool, config->node, config->calls);
        if (!opened) return fail(opened.error());
        Node& node = (*opened)->node();
        const auto add_handshakes = [](NodeCounters& counters) {
            counters.refused["handshake"] = failed_handshakes;
        };
        auto metrics = config->metrics.empty()
                           ? std::unique_ptr<MetricsServer>()
                           : MetricsServer::open(node, config->metrics, add_handshakes);
        if (!metrics) return fail(metrics.error());
        const auto port = (*opened)->rpc().serve(config->listen);
        if (!port) return fail(port.error());
        if (config->listen.ends_with(":0"))
            config->listen.replace(config->listen.size() - 1, 1, std::to_string(*port));
        announce(node, config->listen, *metrics ? (*metrics)->port() : 0);
        drain_when_told(node, signals, config->drain);
        metrics->reset();
        const uint64_t before_close = alarms;
        opened->reset();
        if (alarms == before_close) return {};
        return fail(Errc::io, "the node did not close cleanly: see the error above");
    }

    void announce(const Node& node, const std::string& address, int metrics_port) const {
        journal().info("node {} serves at {}; {}", text_of(node.life()), address,
                       node.log()->medium().sentence());
        if (metrics_port != 0) journal().info("metrics at port {}, /metrics", metrics_port);
        if (!json) return;
        Json out = document(*node.log());
        out["life"] = text_of(node.life());
        out["address"] = address;
        out["metrics_port"] = metrics_port;
        put_json(out);
        (void)flush_output();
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
        "  listen = \"localhost:7000\"\n"
        "  plain_text = true\n");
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

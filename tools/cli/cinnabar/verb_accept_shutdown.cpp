// cinnabar accept-shutdown POOL: lets a pool be opened for writing after an unsafe shutdown.
#include <memory>

#include "output.hpp"
#include "pool_options.hpp"

namespace cinnabar::tool {

namespace {

ExitCode accept_shutdown(const PoolOptions& options) {
    auto log = options.open(false);
    if (!log) return end_with(log.error(), options.json);
    const bool accepted = log->report().unsafe_shutdown;
    Json out = document(*log);
    out["pool"] = options.path;
    out["accepted"] = accepted;
    if (auto done = log->close(); !done) return end_with(done.error(), options.json);
    if (options.json)
        put_json(out);
    else if (accepted)
        say("accepted; if the pool belongs to a node, start that node once with --restored");
    else
        say("'" + options.path + "' has no unsafe shutdown to accept");
    return end_with(ExitCode::ok, options.json);
}

}  // namespace

void add_accept_shutdown(CLI::App& program, Chosen& chosen) {
    auto* app = program.add_subcommand(
        "accept-shutdown", "Go on using a pool that may have lost records in an unsafe shutdown");
    auto options = std::make_shared<PoolOptions>();
    options->accept_unsafe_shutdown = true;
    add_pool_options(*app, *options);
    run_when_chosen(*app, chosen, [options] { return accept_shutdown(*options); });
}

}  // namespace cinnabar::tool

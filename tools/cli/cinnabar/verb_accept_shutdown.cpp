// cinnabar accept-shutdown POOL: lets a pool be opened for writing after an unsafe shutdown.
#include <memory>

#include "cinnabar/raft.hpp"
#include "output.hpp"
#include "pool_options.hpp"

namespace cinnabar::tool {

namespace {

// The writable open that follows reports any other error.
Result<void> check_not_raft(const PoolOptions& options) {
    OpenOptions reading;
    reading.read_only = true;
    reading.emulate = options.emulate;
    const auto log = Log::open(options.path, reading);
    if (!log || !log->report().unsafe_shutdown || !RaftLog::is_in(*log)) return {};
    return fail(Errc::unsafe_shutdown,
                "the pool is a Raft log, whose member may have forgotten a vote or entries: remove "
                "it from its cluster, and add it again with a new pool");
}

ExitCode accept_shutdown(const PoolOptions& options) {
    if (auto ok = check_not_raft(options); !ok) return end_with(ok.error(), options.json);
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

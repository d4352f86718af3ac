// cinnabar accept-shutdown POOL: lets a pool be opened for writing after an unsafe shutdown.
#include <memory>

#include "cinnabar/raft.hpp"
#include "output.hpp"
#include "pool_options.hpp"

namespace cinnabar::tool {

namespace {

// On a DAX device only an open for writing notices an unsafe shutdown. So a Raft log is opened
// without accepting one, whatever the read-only open reports.
Result<Log> open_unless_raft(PoolOptions options) {
    OpenOptions reading;
    reading.read_only = true;
    reading.emulate = options.emulate;
    reading.lock_timeout = options.lock_timeout();
    const auto is_raft = Log::open(options.path, reading).map(RaftLog::is_in);
    if (!is_raft) return fail(with_lock_timeout(is_raft.error()));
    options.accept_unsafe_shutdown = !*is_raft;
    auto log = options.open(false);
    if (log || !*is_raft || log.error().code != Errc::unsafe_shutdown) return log;
    return fail(Errc::unsafe_shutdown,
                "the pool is a Raft log, whose member may have forgotten a vote or entries: remove "
                "it from its cluster, and add it again with a new pool");
}

ExitCode accept_shutdown(const PoolOptions& options) {
    auto log = open_unless_raft(options);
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
    add_pool_options(*app, *options);
    run_when_chosen(*app, chosen, [options] { return accept_shutdown(*options); });
}

}  // namespace cinnabar::tool

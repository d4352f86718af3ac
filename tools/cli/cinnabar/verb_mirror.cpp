// cinnabar mirror POOL [FILE | --none]: shows or sets the file that holds a second copy of the log.
#include <memory>

#include "cinnabar/mirror.hpp"
#include "option_checks.hpp"
#include "output.hpp"
#include "pool_options.hpp"

namespace cinnabar::tool {

namespace {

struct MirrorVerb {
    PoolOptions pool;
    std::string file;
    bool none = false;

    ExitCode run() const {
        const bool is_change = none || !file.empty();
        if (is_change) {
            auto done = set_mirror(pool.path, file, {pool.lock_timeout()});
            if (!done) return end_with(with_lock_timeout(std::move(done.error())), pool.json);
            say_if_on_one_device(pool.path, file);
        }
        auto log = pool.open(true);
        if (!log) return end_with(log.error(), pool.json);
        const std::string mirror = log->mirror();
        if (pool.json) {
            Json out = document(*log);
            out["pool"] = pool.path;
            put_mirror(out, *log);
            put_json(out);
        } else if (none) {
            say("'" + pool.path + "' has no mirror now; no file was removed");
        } else if (is_change) {
            say("'" + pool.path + "' and '" + file + "' hold the same log now");
        } else if (mirror.empty()) {
            say("'" + pool.path + "' has no mirror; to set one: cinnabar mirror " + pool.path +
                " FILE");
        } else {
            put_line(mirror);
        }
        return end_with(ExitCode::ok, pool.json);
    }
};

}  // namespace

void add_mirror(CLI::App& program, Chosen& chosen) {
    auto* app = program.add_subcommand(
        "mirror",
        "Show or set the file that holds a second copy of the log; check --repair restores either "
        "from the other");
    auto verb = std::make_shared<MirrorVerb>();
    app->add_option("pool", verb->pool.path, "The pool file")->required()->type_name("POOL");
    CLI::Option* file =
        app->add_option("file", verb->file,
                        "A new file on another device, or this pool's mirror after either was "
                        "moved; omitted: show the present one")
            ->check(not_empty())
            ->type_name("FILE");
    app->add_flag("--none", verb->none, "Stop mirroring; the mirror is not deleted")
        ->excludes(file);
    add_json_option(*app, verb->pool.json);
    add_lock_timeout_option(*app, verb->pool.lock_timeout_ms);
    run_when_chosen(*app, chosen, [verb] { return verb->run(); });
}

}  // namespace cinnabar::tool

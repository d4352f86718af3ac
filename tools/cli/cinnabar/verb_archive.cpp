// cinnabar archive POOL [FOLDER | --none]: shows or sets the folder that gets released segments.
#include <memory>

#include "option_checks.hpp"
#include "output.hpp"
#include "pool_options.hpp"

namespace cinnabar::tool {

namespace {

struct ArchiveVerb {
    PoolOptions pool;
    std::string folder;
    bool none = false;

    Json json_of(const Log& log) const {
        Json out = document(log);
        out["pool"] = pool.path;
        out["archive"] = json_or_null(log.archive());
        return out;
    }

    ExitCode show() const {
        auto log = pool.open(true);
        if (!log) return end_with(log.error(), pool.json);
        if (pool.json) {
            put_json(json_of(*log));
            return end_with(ExitCode::ok, true);
        }
        if (log->archive().empty())
            say("'" + pool.path + "' has no archive; to set one: cinnabar archive " + pool.path +
                " FOLDER");
        else
            put_line(log->archive().string());
        say_if_emulated(*log);
        return end_with(ExitCode::ok, false);
    }

    ExitCode set() const {
        auto log = pool.open(false);
        if (!log) return end_with(log.error(), pool.json);
        const std::string before = log->archive();
        if (auto done = log->set_archive(folder); !done) return end_with(done.error(), pool.json);
        const std::string now = log->archive();
        std::string sentence = none ? "'" + pool.path + "' has no archive now"
                                    : "segments of '" + pool.path + "' are copied to '" + now +
                                          "' when released; to read them: cinnabar dump --archived";
        if (!before.empty() && before != now)
            sentence += "; the files in '" + before + "' stay, but this pool no longer reads them";
        return close_with(*log, pool.json, json_of(*log), sentence);
    }
};

}  // namespace

void add_archive(CLI::App& program, Chosen& chosen) {
    auto* app = program.add_subcommand(
        "archive",
        "Show or set the folder that gets a copy of each released segment; dump --archived and "
        "restore read it");
    auto verb = std::make_shared<ArchiveVerb>();
    add_pool_options(*app, verb->pool);
    CLI::Option* folder =
        app->add_option("folder", verb->folder,
                        "The archive, created if it is missing; omitted: show the present one")
            ->check(not_empty())
            ->type_name("FOLDER");
    app->add_flag("--none", verb->none, "Stop archiving; no archived segment is deleted")
        ->excludes(folder);
    run_when_chosen(*app, chosen, [verb] {
        return verb->none || !verb->folder.empty() ? verb->set() : verb->show();
    });
}

}  // namespace cinnabar::tool

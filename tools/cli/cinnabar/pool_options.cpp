#include "pool_options.hpp"

#include "output.hpp"

namespace cinnabar::tool {

Result<Log> PoolOptions::open(bool read_only) const {
    OpenOptions options;
    options.read_only = read_only;
    options.emulate = emulate;
    options.lock_timeout = lock_timeout();
    options.accept_unsafe_shutdown = accept_unsafe_shutdown;
    auto log = Log::open(path, options);
    if (!log && !read_only && log.error().code == Errc::corrupt)
        log.error().message +=
            ": cinnabar check and dump read it, and cinnabar salvage saves the intact records. "
            "These never modify the file; any open for writing, including this one, may modify "
            "libpmemobj's metadata and repairs a corrupt superblock copy";
    if (!log) return fail(with_lock_timeout(std::move(log.error())));
    if (log->report().unsafe_shutdown)
        say("warning: after an unsafe shutdown, '" + path + "' may lack acknowledged records");
    if (const auto& error = log->report().mirror_error) say("warning: " + error->message);
    return log;
}

Error with_lock_timeout(Error error) {
    if (error.code == Errc::locked) error.message += "; use --lock-timeout MS to wait";
    return error;
}

CLI::Option* add_json_option(CLI::App& app, bool& json) {
    return app.add_flag("--json", json, "Write JSON to standard output");
}

void add_pool_options(CLI::App& app, PoolOptions& options) {
    static const std::map<std::string, Emulate> kEmulate = {{"cache_line", Emulate::cache_line},
                                                            {"byte", Emulate::byte}};
    app.add_option("pool", options.path, "The pool file")->required()->type_name("POOL");
    add_json_option(app, options.json);
    add_lock_timeout_option(app, options.lock_timeout_ms);
    app.add_option("--emulate", options.emulate,
                   "Treat a file in the page cache as persistent memory with this persistence "
                   "domain; nothing then survives a power failure")
        ->transform(one_of(kEmulate))
        ->type_name("cache_line|byte");
}

CLI::Option* add_overwrite_option(CLI::App& app, bool& overwrite) {
    return app.add_flag("--overwrite", overwrite,
                        "Erase a DAX device that holds data; a file is never overwritten");
}

}  // namespace cinnabar::tool

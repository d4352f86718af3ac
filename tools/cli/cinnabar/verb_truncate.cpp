// cinnabar truncate POOL --stream S --after LSN: discards the end of a stream.
#include <memory>
#include <optional>

#include "names.hpp"
#include "output.hpp"
#include "pool_options.hpp"

namespace cinnabar::tool {

namespace {

struct Truncate {
    PoolOptions pool;
    std::string name;
    std::optional<uint64_t> after;

    ExitCode run() const {
        auto log = pool.open(false);
        if (!log) return end_with(log.error(), pool.json);
        auto stream = find_stream(*log, name);
        if (!stream) return end_with(stream.error(), pool.json);
        if (auto free = check_not_of_node(*log, name); !free)
            return end_with(free.error(), pool.json);
        if (auto done = stream->truncate_after(Lsn{*after}); !done)
            return end_with(done.error(), pool.json);
        Json out = document(*log);
        out["stream"] = name;
        out["after_lsn"] = *after;
        out["durable_lsn"] = stream->durable().value;
        return close_with(*log, pool.json, out,
                          "stream '" + name + "' now has no record after LSN " +
                              std::to_string(*after) + "; new records get LSNs from " +
                              std::to_string(stream->durable().value) + " on");
    }
};

}  // namespace

void add_truncate(CLI::App& program, Chosen& chosen) {
    auto* app = program.add_subcommand(
        "truncate",
        "Discard the records of a stream after an LSN; their LSNs are not reused, and their space "
        "is free only once it is released");
    auto verb = std::make_shared<Truncate>();
    add_pool_options(*app, verb->pool);
    app->add_option("--stream", verb->name, "The stream")->required()->type_name("NAME");
    add_lsn_option(*app, "--after", verb->after, "LSN of the last record to keep")->required();
    run_when_chosen(*app, chosen, [verb] { return verb->run(); });
}

}  // namespace cinnabar::tool

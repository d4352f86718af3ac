// cinnabar grow POOL --size SIZE: enlarges a pool in place.
#include <memory>

#include "output.hpp"
#include "pool_options.hpp"

namespace cinnabar::tool {

namespace {

struct Grow {
    PoolOptions pool;
    uint64_t pool_bytes = 0;

    ExitCode run() const {
        auto log = pool.open(false);
        if (!log) return end_with(log.error(), pool.json);
        const uint64_t before = log->pool_bytes();
        if (auto done = log->grow(pool_bytes); !done) return end_with(done.error(), pool.json);
        Json out = document(*log);
        out["pool"] = pool.path;
        out["old_pool_bytes"] = before;
        out["pool_bytes"] = log->pool_bytes();
        out["segments_total"] = log->segments_total();
        out["segments_free"] = log->segments_free();
        return close_with(*log, pool.json, out,
                          "grew '" + pool.path + "' from " + size_text(before) + " to " +
                              size_text(log->pool_bytes()) +
                              "; free segments: " + std::to_string(log->segments_free()));
    }
};

}  // namespace

void add_grow(CLI::App& program, Chosen& chosen) {
    auto* app = program.add_subcommand("grow", "Enlarge a pool file");
    auto verb = std::make_shared<Grow>();
    add_pool_options(*app, verb->pool);
    add_size_option(*app, "--size", verb->pool_bytes,
                    "New size of the file, at most 255G; it may exceed the pool's --max-size")
        ->required();
    run_when_chosen(*app, chosen, [verb] { return verb->run(); });
}

}  // namespace cinnabar::tool

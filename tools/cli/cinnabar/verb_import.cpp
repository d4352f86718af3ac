// cinnabar import-pmemlog FILE POOL: a new pool with the bytes of one of libpmemlog.
#include <memory>

#include "output.hpp"
#include "pmemlog/byte_log.hpp"
#include "pmemlog/old_pool.hpp"
#include "pool_options.hpp"

namespace cinnabar::tool {

namespace {

struct Import {
    std::string from, to;
    bool json = false;

    ExitCode run() const {
        using pmemlog::ByteLog;
        const auto log =
            pmemlog::OldPool::open(from)
                .and_then([&](const pmemlog::OldPool& old) {
                    return ByteLog::create(to, {old.capacity, old.content, old.mode | 0600});
                })
                .and_then([&] { return ByteLog::open(to, true); });
        if (!log) return end_with(log.error(), json);
        if (json) {
            Json out = document();
            out["pool"] = to;
            out["stream"] = log->stream_name();
            out["imported_bytes"] = log->size();
            out["capacity_bytes"] = log->capacity();
            put_json(out);
        } else {
            say("imported " + count_text(log->size(), "byte") + " into stream '" +
                log->stream_name() + "' of '" + to + "'");
        }
        return end_with(ExitCode::ok, json);
    }
};

}  // namespace

void add_import(CLI::App& program, Chosen& chosen) {
    auto* app = program.add_subcommand("import-pmemlog", "Convert a libpmemlog pool");
    auto verb = std::make_shared<Import>();
    app->add_option("file", verb->from, "The libpmemlog pool; it is not modified")
        ->required()
        ->type_name("FILE");
    app->add_option("pool", verb->to,
                    "The new pool, nearly three times as large; it must not exist")
        ->required()
        ->type_name("POOL");
    add_json_option(*app, verb->json);
    run_when_chosen(*app, chosen, [verb] { return verb->run(); });
}

}  // namespace cinnabar::tool

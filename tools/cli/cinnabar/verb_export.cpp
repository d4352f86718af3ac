// cinnabar export-rocksdb POOL DATABASE: moves a database's WAL from the pool to ordinary files.
#include <memory>

#include "output.hpp"
#include "pool_options.hpp"
#include "rocksdb/database.hpp"

namespace cinnabar::tool {

namespace {

struct ExportRocksdb {
    std::string pool, database, wal_folder;
    bool salvage = false, json = false;

    ExitCode run() const {
        rocks::Exported exported;
        const Result<void> done = caught_any([&] {
            exported = rocks::export_database(pool, database,
                                              wal_folder.empty() ? database : wal_folder, salvage);
        });
        if (!done) return end_with(done.error(), json);
        if (exported.corruption)
            say(exported.corruption->message +
                "; writes after the corruption are lost; use a new pool from now on");
        if (json) {
            Json out = document();
            out["files"] = Json::array();
            for (const auto& [file, bytes] : exported.sizes)
                out["files"].push_back({{"path", file.native()}, {"bytes", bytes}});
            out["complete"] = !exported.corruption;
            put_json(out);
        } else {
            for (const auto& [file, bytes] : exported.sizes)
                say("exported " + count_text(bytes, "byte") + " to '" + file.native() + "'");
            if (exported.sizes.empty())
                say("nothing was exported: no WAL file of '" + database +
                    "' refers to writes in a pool");
        }
        return end_with(exported.corruption ? ExitCode::salvaged_with_gaps : ExitCode::ok, json);
    }
};

}  // namespace

void add_export(CLI::App& program, Chosen& chosen) {
    auto* app =
        program.add_subcommand("export-rocksdb", "Move RocksDB's WAL back to ordinary files");
    auto verb = std::make_shared<ExportRocksdb>();
    app->add_option("pool", verb->pool, "The database's pool")->required()->type_name("POOL");
    app->add_option("database", verb->database, "The directory of the closed database")
        ->required()
        ->type_name("DIR");
    app->add_option("--wal-dir", verb->wal_folder, "The database's wal_dir, if it has one")
        ->type_name("DIR");
    app->add_flag("--salvage", verb->salvage,
                  "If the pool is corrupt, export the writes before the corruption");
    add_json_option(*app, verb->json);
    run_when_chosen(*app, chosen, [verb] { return verb->run(); });
}

}  // namespace cinnabar::tool

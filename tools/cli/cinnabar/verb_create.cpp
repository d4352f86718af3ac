// cinnabar create POOL: a new pool file without streams.
#include <unistd.h>

#include <memory>

#include "interruption.hpp"
#include "option_checks.hpp"
#include "output.hpp"
#include "pool_options.hpp"

namespace cinnabar::tool {

namespace {

struct Create {
    std::string path;
    CreateOptions options;
    std::string archive;
    bool json = false;

    // Returns the archive's path as the new pool stores it. An error removes the pool.
    Result<std::string> set_archive() const {
        const Interruption interruption;  // A signal must not leave a pool without its archive.
        auto stored = Log::open(path).and_then([&](Log log) -> Result<std::string> {
            if (auto done = log.set_archive(archive); !done) return fail(std::move(done.error()));
            const std::string folder = log.archive();
            return log.close().map([&] { return folder; });
        });
        if (!stored) ::unlink(path.c_str());
        return stored;
    }

    ExitCode run() const {
        if (auto made = Log::create(path, options); !made) return end_with(made.error(), json);
        const auto folder = archive.empty() ? std::string() : set_archive();
        if (!folder) return end_with(folder.error(), json);
        const uint64_t max_bytes = options.max_pool_bytes;
        if (json) {
            Json out = document();
            out["pool"] = path;
            out["pool_bytes"] = options.pool_bytes;
            out["segment_bytes"] = options.segment_bytes;
            out["max_pool_bytes"] = max_bytes == 0 ? Json() : Json(max_bytes);
            out["archive"] = json_or_null(*folder);
            put_json(out);
        } else {
            say("created '" + path + "', " + size_text(options.pool_bytes) + " in segments of " +
                size_text(options.segment_bytes) +
                (max_bytes == 0 ? "" : ", growing up to " + size_text(max_bytes)) +
                (folder->empty() ? "" : ", with the archive '" + *folder + "'") +
                "; next: cinnabar stream add");
        }
        return end_with(ExitCode::ok, json);
    }
};

}  // namespace

void add_create(CLI::App& program, Chosen& chosen) {
    auto* app = program.add_subcommand("create", "Create a pool file");
    auto verb = std::make_shared<Create>();
    app->add_option("pool", verb->path, "The pool file; it must not exist")
        ->required()
        ->type_name("POOL");
    add_size_option(*app, "--size", verb->options.pool_bytes, "Size of the file [64M]");
    add_size_option(
        *app, "--segment-size", verb->options.segment_bytes,
        "Size of a segment, a power of two; space is released and archived in segments [1M]");
    add_size_option(
        *app, "--max-size", verb->options.max_pool_bytes,
        "Let the pool grow by itself up to this size, at most 255G [it keeps its size]");
    app->add_option("--archive", verb->archive,
                    "Copy each released segment to this folder, which is created if it is missing")
        ->check(not_empty())
        ->type_name("FOLDER");
    add_json_option(*app, verb->json);
    run_when_chosen(*app, chosen, [verb] { return verb->run(); });
}

}  // namespace cinnabar::tool

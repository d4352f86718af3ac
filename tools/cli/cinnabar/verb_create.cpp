// cinnabar create POOL: a new pool file without streams.
#include <unistd.h>

#include <memory>

#include "cinnabar/mirror.hpp"
#include "option_checks.hpp"
#include "os/interruption.hpp"
#include "output.hpp"
#include "pool/file/device.hpp"
#include "pool/pool.hpp"
#include "pool_options.hpp"

namespace cinnabar::tool {

namespace {

struct Create {
    std::string path;
    CreateOptions options;
    std::string archive;
    std::string mirror;
    bool json = false;

    // The paths as the new pool stores them.
    struct Stored {
        std::string archive, mirror;
    };

    Result<Stored> set_archive() const {
        auto log = Log::open(path);
        if (!log) return fail(std::move(log.error()));
        if (!archive.empty())
            if (auto done = log->set_archive(archive); !done) return fail(std::move(done.error()));
        const Stored stored{log->archive(), log->mirror()};
        return log->close().map([&] { return stored; });
    }

    void remove_pool() const {
        if (!pool::pool_bytes_on_device(path))
            ::unlink(path.c_str());
        else if (const auto device = pool::Device::open(path))
            device->erase();
    }

    // An error removes the pool and its mirror. The archive is set last, because a folder stays
    // bound to the pool that first used it.
    Result<Stored> set_mirror_and_archive() const {
        if (mirror.empty() && archive.empty()) return Stored{};
        const os::Interruption interruption;  // A signal must not leave a pool without either.
        const auto mirrored = mirror.empty() ? Result<void>() : set_mirror(path, mirror);
        auto stored = mirrored.and_then([&] { return set_archive(); });
        if (!stored) remove_pool();
        if (!stored && mirrored && !mirror.empty()) ::unlink(mirror.c_str());
        return stored;
    }

    ExitCode run(bool has_size) {
        if (const auto bytes = pool::pool_bytes_on_device(path)) {
            if (!has_size) options.pool_bytes = *bytes;
            // It refuses a device before it changes anything.
            if (!mirror.empty()) return end_with(set_mirror(path, mirror).error(), json);
        }
        if (auto made = Log::create(path, options); !made) return end_with(made.error(), json);
        const auto stored = set_mirror_and_archive();
        if (!stored) return end_with(stored.error(), json);
        say_if_on_one_device(path, mirror);
        const bool is_volatile = say_if_volatile(path);
        const uint64_t max_bytes = options.max_pool_bytes;
        if (json) {
            Json out = document();
            out["pool"] = path;
            out["pool_bytes"] = options.pool_bytes;
            out["segment_bytes"] = options.segment_bytes;
            out["max_pool_bytes"] = max_bytes == 0 ? Json() : Json(max_bytes);
            out["archive"] = json_or_null(stored->archive);
            out["mirror"] = json_or_null(stored->mirror);
            if (is_volatile) out["may_be_volatile"] = true;
            put_json(out);
        } else {
            say("created '" + path + "', " + size_text(options.pool_bytes) + " in segments of " +
                size_text(options.segment_bytes) +
                (max_bytes == 0 ? "" : ", growing up to " + size_text(max_bytes)) +
                (archive.empty() ? "" : ", with the archive '" + stored->archive + "'") +
                (mirror.empty() ? "" : ", mirrored in '" + stored->mirror + "'") +
                "; next: cinnabar stream add");
        }
        return end_with(ExitCode::ok, json);
    }
};

}  // namespace

void add_create(CLI::App& program, Chosen& chosen) {
    auto* app = program.add_subcommand("create", "Create a pool file");
    auto verb = std::make_shared<Create>();
    app->add_option("pool", verb->path, "A file that does not exist, or a DAX device")
        ->required()
        ->type_name("POOL");
    add_size_option(*app, "--size", verb->options.pool_bytes,
                    "Size of the pool [64M; all of a DAX device]");
    add_overwrite_option(*app, verb->options.overwrite_device);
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
    app->add_option("--mirror", verb->mirror,
                    "Keep a second copy of the log in this new file, best on another device")
        ->check(not_empty())
        ->type_name("FILE");
    add_json_option(*app, verb->json);
    run_when_chosen(*app, chosen, [verb, app] { return verb->run(app->count("--size") != 0); });
}

}  // namespace cinnabar::tool

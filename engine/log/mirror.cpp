// Implements cinnabar/mirror.hpp.
#include "cinnabar/mirror.hpp"

#include <algorithm>
#include <system_error>

#include "base/crc32c_path.hpp"
#include "base/refused_resource.hpp"
#include "log/read/check_pool.hpp"
#include "os/durable_file.hpp"
#include "pool/mirror/mirror.hpp"
#include "pool/mirror/mirror_setup.hpp"
#include "pool/pool.hpp"

namespace cinnabar {

namespace {

using pool::Side;

Result<RepairReport> repair_both(const std::filesystem::path& path, const MirrorOptions& options) {
    auto opened = pool::Pool::open(
        path, {.lock_timeout = options.lock_timeout, .mirror_scope = pool::Scope::all});
    if (!opened) return fail(std::move(opened.error()));
    RepairReport report;
    if (opened->mirror() == nullptr) return report;
    for (const pool::Difference& one : opened->mirror()->repaired())
        report.repaired.push_back(log::damage_of(one));
    return opened->close().map([&] { return report; });
}

Result<Log> open_to_read(const std::filesystem::path& path, const MirrorOptions& options) {
    OpenOptions open;
    open.read_only = true;
    open.lock_timeout = options.lock_timeout;
    return Log::open(path, open);
}

// A stale or destroyed file may still hold the only intact copy of some records.
Result<void> check_replaceable(const pool::Pairing& pairing, Side side,
                               const MirrorOptions& options) {
    const auto status = os::look_up(pairing.of(side).path);
    if (!status) return fail(status.error());
    if (!*status || (*status)->st_size == 0) return {};
    const auto opened = open_to_read(pairing.of(opposite(side)).path, options);
    const auto found = opened.and_then([](const Log& log) { return log.check(); });
    if (!found) return fail(found.error());
    const auto loss = std::ranges::find_if(
        *found, [](const Damage& one) { return !one.repairable && one.verdict != "gap"; });
    if (loss == found->end()) return {};
    return fail({Errc::corrupt,
                 log::words_of(*loss) + "; " + quoted(pairing.of(side).path) +
                     " may still have these bytes, so it was kept: move it away to rebuild it",
                 loss->lsn, loss->range});
}

// The pair has an error, and the file `kept` is to go on alone or with a new partner.
Result<void> note_separation(const pool::Pairing& pairing, const std::filesystem::path& kept,
                             const MirrorOptions& options) {
    const bool is_known_newer = pairing.error->code == Errc::mirror_mismatch &&
                                pairing.replaceable && pool::is_same_file(kept, pairing.pool.path);
    return is_known_newer ? Result<void>() : pool::mark_possibly_stale(kept, options.lock_timeout);
}

Result<RepairReport> repair(const std::filesystem::path& path, const MirrorOptions& options) {
    const auto pairing = pool::Pairing::find(path);
    if (!pairing)
        return open_to_read(path, options).and_then([&](const Log&) -> Result<RepairReport> {
            return fail(Errc::invalid_argument,
                        quoted(path) +
                            " has no mirror to repair it from; cinnabar salvage saves the "
                            "intact records of a corrupt pool");
        });
    if (!pairing->error) return repair_both(path, options);
    if (!pairing->replaceable) return fail(*pairing->error);
    const Side side = *pairing->replaceable;
    if (auto safe = check_replaceable(*pairing, side, options); !safe)
        return fail(std::move(safe.error()));
    const std::filesystem::path& target = pairing->of(side).path;
    const std::filesystem::path& source = pairing->of(opposite(side)).path;
    if (auto noted = note_separation(*pairing, source, options); !noted)
        return fail(std::move(noted.error()));
    return pool::make_partner(source, target, side, pairing->of(side).open_error == 0,
                              options.lock_timeout)
        .map([&] {
            return RepairReport{{}, target};
        });
}

Result<void> set(const std::filesystem::path& named, const std::filesystem::path& mirror,
                 const MirrorOptions& options) {
    for (const std::filesystem::path& one : {named, mirror})
        if (const auto status = os::status_of(one);
            status && (S_ISCHR(status->st_mode) || S_ISBLK(status->st_mode)) && !mirror.empty())
            return fail(Errc::invalid_argument,
                        quoted(one) +
                            " is a device, and both halves of a mirrored pool must be files; use a "
                            "file system that is mounted with the option dax");
    if (pool::is_same_file(named, mirror))
        return fail(Errc::invalid_argument,
                    quoted(named) + " cannot be its own mirror; name a new file");
    const auto pairing = pool::Pairing::find(named);
    const bool is_paired = pairing && !pairing->error;
    const std::filesystem::path& path = is_paired ? pairing->pool.path : named;
    if (is_paired &&
        (pool::is_same_file(mirror, pairing->mirror.path) || pool::is_same_file(mirror, path)))
        return {};
    if (std::error_code ignored; std::filesystem::exists(mirror, ignored))
        return pool::adopt_partner(path, mirror, options.lock_timeout);
    if (is_paired)
        if (auto done = repair_both(path, options); !done) return fail(std::move(done.error()));
    if (pairing && pairing->error)
        if (auto noted = note_separation(*pairing, path, options); !noted) return noted;
    return mirror.empty()
               ? pool::drop_partner(path, options.lock_timeout)
               : pool::make_partner(path, mirror, Side::mirror, false, options.lock_timeout);
}

}  // namespace

Result<void> set_mirror(const std::filesystem::path& pool, const std::filesystem::path& mirror,
                        const MirrorOptions& options) {
    if (auto ok = check_crc32c_path(); !ok) return ok;
    return catch_refusal("set the mirror", [&] { return set(pool, mirror, options); });
}

Result<RepairReport> repair_pool(const std::filesystem::path& pool, const MirrorOptions& options) {
    if (auto ok = check_crc32c_path(); !ok) return fail(std::move(ok.error()));
    return catch_refusal("repair the pool", [&] { return repair(pool, options); });
}

}  // namespace cinnabar

// cinnabar/copy.hpp: the two ways of reading an old pool, and one of making the new one.
#include "cinnabar/copy.hpp"

#include <algorithm>
#include <thread>

#include "base/crc32c_path.hpp"
#include "base/refused_resource.hpp"
#include "log/copy_pool.hpp"
#include "log/parallel.hpp"
#include "log/read_only_engine.hpp"
#include "log/restore.hpp"
#include "log/scan.hpp"
#include "log/survey.hpp"
#include "pool/pmemobj_header.hpp"
#include "pool/pool.hpp"
#include "pool/pool_view.hpp"
#include "pool/raw_pool.hpp"
#include "pool/tables.hpp"

namespace cinnabar {

namespace {

// What the open does not verify: frames below the testimony of the links.
Result<void> check_frames(const log::PoolSurvey& survey) {
    for (const log::StreamSurvey& stream : survey.streams) {
        if (stream.holes.empty()) continue;
        const log::Hole& hole = stream.holes.front();
        return fail(log::nothing_copied(
            {pool::name_in(stream.entry), hole.verdict, Lsn{hole.begin}, hole.range}));
    }
    return {};
}

pool::CreateOptions sizes_for(const pool::Space& old, const log::PoolSurvey& survey,
                              uint64_t old_file_bytes, const CopyOptions& options) {
    pool::CreateOptions create;
    create.segment_bytes = old.segment_bytes;
    create.segments_min = std::max(survey.segments_needed(), pool::kSegmentsMin);
    create.pool_bytes = options.pool_bytes != 0
                            ? options.pool_bytes
                            : std::max(old_file_bytes, pool::pool_bytes_min(old.segment_bytes,
                                                                            create.segments_min));
    if (const uint64_t most = format::superblock_of(*old.catalogue).max_pool_bytes;
        most >= create.pool_bytes && most <= pool::kPoolBytesMax)
        create.max_pool_bytes = most;
    return create;
}

Result<CopyReport> make_copy(const pool::Space& old, const log::PoolSurvey& survey,
                             uint64_t old_file_bytes, const std::filesystem::path& from,
                             const std::filesystem::path& to, const CopyOptions& options,
                             CopyReport report) {
    pool::CreateOptions create = sizes_for(old, survey, old_file_bytes, options);
    create.copy_of = from;
    report.pool_bytes = create.pool_bytes / format::kPageBytes * format::kPageBytes;
    report.notes.insert(report.notes.end(), survey.notes.begin(), survey.notes.end());
    auto made = pool::Pool::create(to, create, [&](const pool::Space& fresh) {
        return log::copy_pool_into(old, survey, fresh, report);
    });
    if (!made) return fail(std::move(made.error()));
    return report;
}

// Repeats what fails because the writer was in its way. Corruption may be a change that is half
// done.
template <class Attempt>
auto beside_writer(Attempt&& attempt) {
    constexpr int kAttempts = 20;
    constexpr std::chrono::milliseconds kPause{5};
    for (int tried = 1, corrupt = 0;; ++tried) {
        auto done = attempt();
        if (done) return done;
        const Errc code = done.error().code;
        if (code == Errc::below_low_water && tried == kAttempts)
            done.error().message +=
                "; the writer releases the log faster than it can be copied: hold it with a "
                "service, and try again";
        if (tried == kAttempts ||
            (code != Errc::below_low_water && (code != Errc::corrupt || ++corrupt > 2)))
            return done;
        std::this_thread::sleep_for(kPause);
    }
}

// Creating the new file takes long, so the old pool is surveyed again after that.
Result<CopyReport> copy_beside_writer(pool::PoolView& old, const log::ReadOnlyEngine& engine,
                                      const std::filesystem::path& to, const CopyOptions& options) {
    return beside_writer([&]() -> Result<CopyReport> {
        const auto first = engine.survey();
        if (!first) return fail(first.error());
        pool::CreateOptions create = sizes_for(*old.space(), *first, old.file_bytes(), options);
        create.copy_of = old.path();
        CopyReport report;
        const auto made = pool::Pool::create(to, create, [&](const pool::Space& fresh) {
            report = {.notes = old.notes(),
                      .pool_bytes = create.pool_bytes / format::kPageBytes * format::kPageBytes};
            return engine.survey().and_then([&](const log::PoolSurvey& later) {
                const bool fits = later.segments_needed() <= fresh.segments.size();
                return log::copy_pool_into(*old.space(), fits ? later : *first, fresh, report);
            });
        });
        return made.map([&] { return report; });
    });
}

// Refuses everything that an open for writing would refuse, and any frame that does not verify.
Result<log::PoolSurvey> survey_sound(pool::PoolView& old, const OpenReport& scanned,
                                     const std::filesystem::path& path) {
    const auto space = old.space();
    if (auto sound = pool::check_tables(*space, space->id, pool::quoted(path)); !sound)
        return fail(std::move(sound.error()));
    if (!scanned.clean()) return fail(log::nothing_copied(scanned.damage.front()));
    log::PoolSurvey survey = log::survey_pool(*space, log::Condition::sound, log::parallel_for);
    survey.notes.insert(survey.notes.begin(), scanned.notes.begin(), scanned.notes.end());
    survey.notes.insert(survey.notes.begin(), old.notes().begin(), old.notes().end());
    return check_frames(survey).map([&] { return std::move(survey); });
}

Result<CopyReport> copy_sound(const std::filesystem::path& from, const std::filesystem::path& to,
                              const CopyOptions& options) {
    if (auto ok = check_crc32c_path(); !ok) return fail(std::move(ok.error()));
    const auto opened = pool::PoolView::open(
        from, {.lock_timeout = options.lock_timeout, .mirror_scope = pool::Scope::all});
    if (!opened) return fail(opened.error());
    pool::PoolView& old = **opened;
    OpenReport scanned;
    const log::ReadOnlyEngine engine([&] { return old.space(); }, [&] { return old.has_writer(); },
                                     old.medium().domain, log::parallel_for, scanned);
    if (old.has_writer()) return copy_beside_writer(old, engine, to, options);

    const auto survey = survey_sound(old, scanned, from);
    if (old.has_writer()) return copy_beside_writer(old, engine, to, options);
    auto copied = survey.and_then([&](const log::PoolSurvey& found) {
        return make_copy(*old.space(), found, old.file_bytes(), from, to, options, {});
    });
    return !copied && old.has_writer() ? copy_beside_writer(old, engine, to, options) : copied;
}

Result<CopyReport> restore(const std::filesystem::path& backup,
                           const std::filesystem::path& archive, const std::filesystem::path& to,
                           const RestoreOptions& options) {
    if (auto ok = check_crc32c_path(); !ok) return fail(std::move(ok.error()));
    const auto opened = pool::PoolView::open(
        backup, {.lock_timeout = options.lock_timeout, .mirror_scope = pool::Scope::all});
    if (!opened) return fail(opened.error());
    pool::PoolView& old = **opened;
    const auto in_use =
        fail(Errc::locked,
             pool::quoted(backup) + " is open for writing: copy it, and restore from the copy");
    if (old.has_writer()) return in_use;
    OpenReport scanned;
    log::report_scan(log::scan_pool(*old.space(), log::parallel_for), *old.space(), scanned);
    auto survey = survey_sound(old, scanned, backup);
    if (old.has_writer()) return in_use;
    if (!survey) return fail(std::move(survey.error()));
    if (auto done = log::continue_from_archive(*old.space(), archive, options, *survey); !done)
        return fail(std::move(done.error()));
    // The records may be many more than the backup's pool had room for. It needs room to work, too.
    const uint64_t segment_bytes = old.space()->segment_bytes;
    const uint32_t needed = survey->segments_needed();
    const uint64_t roomy =
        pool::pool_bytes_min(segment_bytes, needed + needed / 3 + pool::kSegmentsMin);
    return make_copy(*old.space(), *survey,
                     std::max(old.file_bytes(), std::min(roomy, pool::kPoolBytesMax)), backup, to,
                     {options.pool_bytes}, {});
}

// Only libpmemobj knows the device's count. Returns the warning, if there is one.
std::optional<std::string> shutdown_warning(const std::filesystem::path& path,
                                            const CopyOptions& options) {
    if (!pool::was_left_open(path)) return {};
    const auto opened = pool::PoolView::open(path, {.lock_timeout = options.lock_timeout});
    if (!opened)
        return pool::quoted(path) +
               " was not closed, and is too corrupt to tell whether its device had an unsafe "
               "shutdown; on persistent memory, acknowledged records may be missing without a gap";
    if (!(*opened)->had_unsafe_shutdown()) return {};
    return pool::quoted(path) + " " + pool::kUnsafeShutdown;
}

Result<CopyReport> copy_corrupt(const std::filesystem::path& from, const std::filesystem::path& to,
                                const CopyOptions& options) {
    if (auto ok = check_crc32c_path(); !ok) return fail(std::move(ok.error()));
    const auto pairing = pool::Pairing::find(from);
    const bool has_mirror = pairing && !pairing->error;
    if (has_mirror)
        if (auto copied = copy_sound(from, to, options);
            copied || copied.error().code != Errc::corrupt)
            return copied;
    const auto warning = shutdown_warning(from, options);
    auto old = pool::RawPool::open(from, options.lock_timeout);
    if (!old) return fail(std::move(old.error()));
    CopyReport report;
    report.notes = old->notes();
    if (warning) report.notes.push_back(*warning);
    if (has_mirror)
        report.notes.push_back(
            "only " + pool::quoted(from) +
            " was read; its mirror may have more, unless cinnabar check --repair has run");
    report.bytes_missing = old->bytes_missing();
    const log::PoolSurvey survey =
        log::survey_pool(old->space(), log::Condition::damaged, log::parallel_for);
    return make_copy(old->space(), survey, old->file_bytes(), from, to, options, std::move(report));
}

}  // namespace

Result<CopyReport> copy_pool(const std::filesystem::path& from, const std::filesystem::path& to,
                             const CopyOptions& options) {
    return catch_refusal("copy the pool", [&] { return copy_sound(from, to, options); });
}

Result<CopyReport> restore_pool(const std::filesystem::path& backup,
                                const std::filesystem::path& archive,
                                const std::filesystem::path& to, const RestoreOptions& options) {
    return catch_refusal("restore the pool", [&] { return restore(backup, archive, to, options); });
}

Result<CopyReport> salvage_pool(const std::filesystem::path& from, const std::filesystem::path& to,
                                const CopyOptions& options) {
    return catch_refusal("salvage the pool", [&] { return copy_corrupt(from, to, options); });
}

}  // namespace cinnabar

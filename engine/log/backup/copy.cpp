// Implements cinnabar/copy.hpp: each call surveys the old pool, and all make the new one alike.
#include "cinnabar/copy.hpp"

#include "base/crc32c_path.hpp"
#include "base/refused_resource.hpp"
#include "log/backup/copy_pool.hpp"
#include "log/backup/pool_source.hpp"
#include "log/backup/restore.hpp"
#include "log/parallel.hpp"
#include "pool/file/raw_pool.hpp"
#include "pool/pmemobj/metadata.hpp"

namespace cinnabar {

namespace {

using log::beside_writer;
using log::PoolSource;

// Creating the new file takes long. So if `live` is set, it is surveyed again after that.
Result<CopyReport> make_copy(const pool::Space& old, const log::PoolSurvey& survey,
                             uint64_t old_file_bytes, const std::filesystem::path& from,
                             const std::filesystem::path& to, const CopyOptions& options,
                             const PoolSource* live = nullptr) {
    pool::CreateOptions create{options.pool_bytes,
                               old.segment_bytes,
                               std::max(survey.segments_needed(), pool::kSegmentsMin),
                               0,
                               from,
                               options.overwrite_device};
    const auto device = pool::pool_bytes_on_device(to);
    if (create.pool_bytes == 0)
        create.pool_bytes =
            device.value_or(std::max(std::min(old_file_bytes, pool::kPoolBytesMax),
                                     pool::pool_bytes_min(old.segment_bytes, create.segments_min)));
    if (const uint64_t most = format::superblock_of(*old.catalogue).max_pool_bytes;
        !device && most >= create.pool_bytes && most <= pool::kPoolBytesMax)
        create.max_pool_bytes = most;
    CopyReport report{.notes = survey.notes,
                      .pool_bytes = create.pool_bytes / format::kPageBytes * format::kPageBytes};
    // From here on there is a file to remove, so the runner gets its chance to catch signals.
    if (options.runner) options.runner({"creating the new pool", 0, {}, {}});
    const auto made = pool::create_pool(to, create, [&](const pool::Space& fresh) {
        if (live == nullptr) return log::copy_pool_into(old, survey, fresh, report, options.runner);
        return live->survey().and_then([&](const log::PoolSurvey& later) {
            const bool fits = later.segments_needed() <= fresh.segments.size();
            return log::copy_pool_into(*live->view().space(), fits ? later : survey, fresh, report,
                                       options.runner);
        });
    });
    return made.map([&] { return report; });
}

Result<CopyReport> copy_sound(const std::filesystem::path& from, const std::filesystem::path& to,
                              const CopyOptions& options) {
    const auto opened = PoolSource::open(from, options.lock_timeout);
    if (!opened) return fail(opened.error());
    const PoolSource& old = **opened;
    const auto copy = [&] {
        return old.survey().and_then([&](const log::PoolSurvey& survey) {
            return make_copy(*old.view().space(), survey, old.view().file_bytes(), from, to,
                             options, survey.has_writer ? &old : nullptr);
        });
    };
    // A writer may also open the pool during the copy.
    if (!old.view().has_writer())
        if (auto copied = copy();
            copied || !old.view().has_writer() || copied.error().code == Errc::aborted)
            return copied;
    return beside_writer(copy, "hold it with a service");
}

Result<CopyReport> restore(const std::filesystem::path& backup,
                           const std::filesystem::path& archive, const std::filesystem::path& to,
                           const RestoreOptions& options) {
    const auto opened = PoolSource::open(backup, options.lock_timeout);
    if (!opened) return fail(opened.error());
    pool::PoolView& old = (*opened)->view();
    auto survey = (*opened)->survey();
    if (old.has_writer())
        return fail(Errc::locked,
                    quoted(backup) + " is open for writing: copy it, and restore from the copy");
    if (!survey) return fail(std::move(survey.error()));
    if (auto done = log::continue_from_archive(*old.space(), archive, options, *survey); !done) {
        done.error().message = "nothing was restored: " + done.error().message;
        return fail(std::move(done.error()));
    }
    return log::make_restored_pool(*old.space(), *survey, old.file_bytes(), backup, to,
                                   {.pool_bytes = options.pool_bytes,
                                    .runner = options.runner,
                                    .overwrite_device = options.overwrite_device});
}

// Only libpmemobj knows the device's count. Returns the warning, if there is one.
std::optional<std::string> shutdown_warning(const std::filesystem::path& path,
                                            const CopyOptions& options) {
    if (!pool::was_left_open(path)) return {};
    const auto opened = pool::PoolView::open(path, {.lock_timeout = options.lock_timeout});
    if (!opened)
        return quoted(path) +
               " was not closed, and is too corrupt to tell whether its device had an unsafe "
               "shutdown; on persistent memory, acknowledged records may be missing without a gap";
    if (!(*opened)->had_unsafe_shutdown()) return {};
    return quoted(path) + " " + pool::kUnsafeShutdown;
}

Result<CopyReport> copy_corrupt(const std::filesystem::path& from, const std::filesystem::path& to,
                                const CopyOptions& options) {
    const auto pairing = pool::Pairing::find(from);
    const bool has_mirror = pairing && !pairing->error;
    if (has_mirror)
        if (auto copied = copy_sound(from, to, options);
            copied || copied.error().code != Errc::corrupt)
            return copied;
    const auto warning = shutdown_warning(from, options);
    auto old = pool::RawPool::open(from, options.lock_timeout);
    if (!old) return fail(std::move(old.error()));
    auto survey = log::survey_for_salvage(old->space(), log::parallel_for, options.runner);
    if (!survey) return fail(std::move(survey.error()));
    std::vector<std::string> notes = old->notes();
    if (warning) notes.push_back(*warning);
    if (has_mirror)
        notes.push_back(
            "only " + quoted(from) +
            " was read; its mirror may have more, unless cinnabar check --repair has run");
    survey->notes.insert(survey->notes.begin(), notes.begin(), notes.end());
    auto report = make_copy(old->space(), *survey, old->file_bytes(), from, to, options);
    if (report) report->bytes_missing = old->bytes_missing();
    return report;
}

Result<CopyReport> guarded(const char* doing, const std::function<Result<CopyReport>()>& call) {
    return check_crc32c_path().and_then([&] { return catch_refusal(doing, call); });
}

}  // namespace

// The records may be many more than the old pool had room for. It needs room to work, too.
Result<CopyReport> log::make_restored_pool(const pool::Space& old, const PoolSurvey& survey,
                                           uint64_t old_file_bytes,
                                           const std::filesystem::path& from,
                                           const std::filesystem::path& to,
                                           const CopyOptions& options) {
    const uint32_t needed = survey.segments_needed();
    const uint64_t roomy =
        pool::pool_bytes_min(old.segment_bytes, needed + needed / 3 + pool::kSegmentsMin);
    return make_copy(old, survey, std::max(old_file_bytes, std::min(roomy, pool::kPoolBytesMax)),
                     from, to, options);
}

Result<CopyReport> copy_pool(const std::filesystem::path& from, const std::filesystem::path& to,
                             const CopyOptions& options) {
    return guarded("copy the pool", [&] { return copy_sound(from, to, options); });
}

Result<CopyReport> restore_pool(const std::filesystem::path& backup,
                                const std::filesystem::path& archive,
                                const std::filesystem::path& to, const RestoreOptions& options) {
    return guarded("restore the pool", [&] { return restore(backup, archive, to, options); });
}

Result<CopyReport> salvage_pool(const std::filesystem::path& from, const std::filesystem::path& to,
                                const CopyOptions& options) {
    return guarded("salvage the pool", [&] { return copy_corrupt(from, to, options); });
}

}  // namespace cinnabar

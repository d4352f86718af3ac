// cinnabar/copy.hpp: the two ways of reading an old pool, and one of making the new one.
#include "cinnabar/copy.hpp"

#include <algorithm>

#include "base/crc32c_path.hpp"
#include "base/refused_resource.hpp"
#include "log/copy_pool.hpp"
#include "log/parallel.hpp"
#include "log/scan.hpp"
#include "log/survey.hpp"
#include "pool/pmemobj_header.hpp"
#include "pool/pool.hpp"
#include "pool/raw_pool.hpp"
#include "pool/tables.hpp"

namespace cinnabar {

namespace {

Error damage_error(const Damage& damage) {
    return {
        Errc::corrupt,
        log::words_of(damage) + "; nothing was copied. Salvage the pool to save its intact records",
        damage.lsn, damage.range};
}

// Everything that an open for writing would refuse.
Result<void> check_sound(const pool::Space& space, const std::string& name,
                         std::vector<std::string>& notes) {
    if (auto sound = pool::check_tables(space, space.id, name); !sound) return sound;
    log::PoolScan scan = log::scan_pool(space, log::parallel_for);
    notes.insert(notes.end(), scan.notes.begin(), scan.notes.end());
    if (scan.damage.empty()) return {};
    return fail(damage_error(scan.damage.front()));
}

// What the open does not verify: frames below the testimony of the links.
Result<void> check_frames(const log::PoolSurvey& survey) {
    for (const log::StreamSurvey& stream : survey.streams) {
        if (stream.holes.empty()) continue;
        const log::Hole& hole = stream.holes.front();
        return fail(
            damage_error({pool::name_in(stream.entry), hole.verdict, Lsn{hole.begin}, hole.range}));
    }
    return {};
}

Result<CopyReport> make_copy(const pool::Space& old, const log::PoolSurvey& survey,
                             uint64_t old_file_bytes, const std::filesystem::path& to,
                             const CopyOptions& options, CopyReport report) {
    const uint32_t needed = std::max(survey.segments_needed(), pool::kSegmentsMin);
    pool::CreateOptions create;
    create.segment_bytes = old.segment_bytes;
    create.segments_min = needed;
    create.pool_bytes =
        options.pool_bytes != 0
            ? options.pool_bytes
            : std::max(old_file_bytes, pool::pool_bytes_min(old.segment_bytes, needed));
    report.pool_bytes = create.pool_bytes / format::kPageBytes * format::kPageBytes;
    report.notes.insert(report.notes.end(), survey.notes.begin(), survey.notes.end());
    auto made = pool::Pool::create(to, create, [&](const pool::Space& fresh) {
        return log::copy_pool_into(old, survey, fresh, report);
    });
    if (!made) return fail(std::move(made.error()));
    return report;
}

Result<CopyReport> copy_sound(const std::filesystem::path& from, const std::filesystem::path& to,
                              const CopyOptions& options) {
    if (auto ok = check_crc32c_path(); !ok) return fail(std::move(ok.error()));
    pool::OpenOptions open;
    open.read_only = true;
    open.lock_timeout = options.lock_timeout;
    auto old = pool::Pool::open(from, open);
    if (!old) return fail(std::move(old.error()));
    CopyReport report;
    report.notes = old->notes();
    if (auto sound = check_sound(old->space(), pool::quoted(from), report.notes); !sound)
        return fail(std::move(sound.error()));
    const log::PoolSurvey survey =
        log::survey_pool(old->space(), log::Condition::sound, log::parallel_for);
    if (auto sound = check_frames(survey); !sound) return fail(std::move(sound.error()));
    return make_copy(old->space(), survey, old->file_bytes(), to, options, std::move(report));
}

// Only libpmemobj knows the device's count. The answer is no if it cannot open the pool.
bool had_unsafe_shutdown(const std::filesystem::path& path, const CopyOptions& options) {
    if (!pool::was_left_open(path)) return false;
    const auto opened =
        pool::Pool::open(path, {.read_only = true, .lock_timeout = options.lock_timeout});
    return opened && opened->had_unsafe_shutdown();
}

Result<CopyReport> copy_corrupt(const std::filesystem::path& from, const std::filesystem::path& to,
                                const CopyOptions& options) {
    if (auto ok = check_crc32c_path(); !ok) return fail(std::move(ok.error()));
    const bool is_unsafe = had_unsafe_shutdown(from, options);
    auto old = pool::RawPool::open(from, options.lock_timeout);
    if (!old) return fail(std::move(old.error()));
    CopyReport report;
    report.notes = old->notes();
    if (is_unsafe) report.notes.push_back(pool::quoted(from) + " " + pool::kUnsafeShutdown);
    report.bytes_missing = old->bytes_missing();
    const log::PoolSurvey survey =
        log::survey_pool(old->space(), log::Condition::damaged, log::parallel_for);
    return make_copy(old->space(), survey, old->file_bytes(), to, options, std::move(report));
}

}  // namespace

Result<CopyReport> copy_pool(const std::filesystem::path& from, const std::filesystem::path& to,
                             const CopyOptions& options) {
    return catch_refusal("copy the pool", [&] { return copy_sound(from, to, options); });
}

Result<CopyReport> salvage_pool(const std::filesystem::path& from, const std::filesystem::path& to,
                                const CopyOptions& options) {
    return catch_refusal("salvage the pool", [&] { return copy_corrupt(from, to, options); });
}

}  // namespace cinnabar

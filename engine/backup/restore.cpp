// Implements restore_point: describes a point as a pool's survey, which is copied as any other.
#include <algorithm>

#include "backup/newer_segments.hpp"
#include "backup/outside_data.hpp"
#include "backup/timeline.hpp"
#include "log/backup/copy_pool.hpp"

namespace cinnabar {

namespace backup {

namespace {

void note_missing_before(const Folder& folder, Time next, Time listed, RestorePointReport& report) {
    const auto manifest = caught([&] { return folder.read_manifest(next); });
    if (!manifest || manifest->previous <= listed) return;
    ++report.points_skipped;
    report.pool.notes.push_back(quoted(folder.manifest_path(manifest->previous)) +
                                " is missing, and perhaps earlier ones, so there may have been a "
                                "point that is closer to the time");
}

// Its only notes are about released records that are lost.
Point point_with_released(const Folder& folder, Time time, RestorePointReport& report) {
    const size_t notes = report.pool.notes.size();
    Point point = load_with_released(folder, time, report.pool.notes);
    report.has_loss |= report.pool.notes.size() != notes;
    return point;
}

Point choose_point(const Folder& folder, const Listing& listing, const RestorePointOptions& options,
                   RestorePointReport& report) {
    std::span<const Time> points = listing.points;
    if (options.until) {
        const auto after = std::ranges::upper_bound(
            points, point_at(folder, listing, *options.until, report.pool.notes));
        const bool is_named = *options.until == point_time(after[-1]);
        if (after != points.end() && !is_named)
            note_missing_before(folder, *after, after[-1], report);
        if (*options.until > point_time(clock_now()) && !is_named)
            report.pool.notes.push_back(time_text(*options.until) + " is in the future");
        points = {points.begin(), after};
    } else if (!listing.data.empty() && listing.data.back().time > points.back()) {
        report.pool.notes.emplace_back(kNewerDataNote);
    }
    auto newest = caught([&] { return load_point(folder, points.back()); });
    if (newest && !options.with_released) return std::move(*newest);
    if (newest) return point_with_released(folder, points.back(), report);
    if (!is_incomplete(newest.error())) throw newest.error();
    const std::optional<Time> complete = last_complete_point(folder, points);
    if (!complete)
        throw_error(Errc::not_found, newest.error().message +
                                         ", and no earlier point is complete; if the folder is a "
                                         "copy, copy it again");
    report.points_skipped +=
        static_cast<uint64_t>(points.end() - std::ranges::upper_bound(points, *complete));
    report.pool.notes.push_back(newest.error().message + ", so the point of " +
                                text_of(points.back()) +
                                " is incomplete; the last complete one is " + text_of(*complete));
    return options.with_released ? point_with_released(folder, *complete, report)
                                 : load_point(folder, *complete);
}

log::Segment read_segment(const Folder& folder, const Point& point, uint32_t stream,
                          uint64_t base_lsn) {
    const PoolState& pool = point.pool();
    const Pieces& pieces = point.of_stream(stream);
    auto piece = std::ranges::lower_bound(pieces, base_lsn, {}, &Piece::begin);
    CNB_CHECK(piece != pieces.end() && piece->begin == base_lsn, {"lsn", base_lsn});
    const auto bytes = std::make_shared<std::vector<std::byte>>(pool.segment_bytes);
    log::Segment segment{{bytes->data(), pool.segment_bytes, piece->segment, piece->generation,
                          base_lsn, pool.id,
                          format::frame_seed(pool.id, piece->segment, piece->generation)}};
    segment.copy = bytes;
    for (; piece != pieces.end() && piece->begin < segment.life.end_lsn(); ++piece)
        folder.read_piece(
            *piece, std::span(*bytes).subspan(segment.life.offset_of(piece->begin), piece->bytes));
    return segment;
}

log::PoolSurvey survey_of(const Folder& folder, const Point& point, bool with_released) {
    const PoolState& pool = point.pool();
    log::PoolSurvey survey;
    survey.last_stream = pool.last_stream;
    for (const StreamEntry& entry : pool.streams) {
        const Pieces& pieces = point.of_stream(entry.number());
        const uint64_t begin = pieces.empty() ? 0 : pieces.front().begin;
        log::ResolvedStream stream{
            {static_cast<uint32_t>(entry.row), entry.entry, entry.mark, entry.end},
            begin / pool.span()};
        if (with_released) stream.mark = stream.entry.kept_from = begin;
        stream.segments.assign((entry.end - begin + pool.span() - 1) / pool.span(), log::kInBackup);
        stream.end = entry.end;
        survey.streams.push_back(std::move(stream));
    }
    for (const ServiceEntry& service : pool.services) {
        survey.services[service.row] = service.entry;
        survey.marks[service.row] =
            with_released ? survey.stream_of(service.entry.stream)->mark : service.mark;
    }
    survey.open_in_backup = [&folder, &point](uint32_t stream, uint64_t base_lsn) {
        return caught([&] { return read_segment(folder, point, stream, base_lsn); });
    };
    return survey;
}

void make_pool(const Folder& folder, const Listing& listing, const Point& point,
               const std::filesystem::path& to, const RestorePointOptions& options,
               RestorePointReport& report) {
    const PoolState& pool = point.pool();
    // A copy takes these from the old pool itself.
    const auto catalogue = std::make_unique<format::Catalogue>();
    format::Superblock& superblock = catalogue->superblock_a;
    superblock.max_pool_bytes = pool.max_pool_bytes;
    superblock.incompatible_features = pool.has_mirror ? format::kMirrorFeature : 0;
    superblock.sum = format::superblock_sum(superblock);
    pool::Space old;
    old.catalogue = catalogue.get();
    old.id = pool.id;
    old.segment_bytes = pool.segment_bytes;
    log::PoolSurvey survey = survey_of(folder, point, options.with_released);
    survey.notes = std::move(report.pool.notes);
    if (!options.until || point.manifest().time == listing.points.back())
        add_newer_segments(folder, listing, pool, old, options, survey, report);
    if (report.has_loss && !options.allow_loss)
        throw_error(Errc::gap, "nothing was restored, because " + quoted(folder.root()) +
                                   " has lost files: " + joined(survey.notes) +
                                   ". Put them back, or set allow_loss to restore what is left");
    report.pool =
        value_of(log::make_restored_pool(old, survey, pool.pool_bytes, folder.directory(), to,
                                         {.pool_bytes = options.pool_bytes,
                                          .runner = options.runner,
                                          .overwrite_device = options.overwrite_device}));
}

// Regions of one name get their place in the list as a suffix.
std::vector<RestoredRegion> name_regions(const PoolState& pool, const std::filesystem::path& to) {
    const auto name_of = [](const RegionEntry& region) {
        return std::filesystem::path(region.path).filename();
    };
    std::vector<RestoredRegion> regions;
    for (const RegionEntry& region : pool.regions) {
        std::filesystem::path name = name_of(region);
        if (std::ranges::count(pool.regions, name, name_of) > 1 || name == to.filename())
            name += "." + std::to_string(regions.size());
        const auto service =
            std::ranges::find(pool.services, region.service_row, &ServiceEntry::row);
        regions.push_back({pool::name_in(service->entry), region.path, to.parent_path() / name});
    }
    return regions;
}

// All blocks are allocated, because a full disk would later end the node with SIGBUS.
void write_region(const Folder& folder, const Pieces& pieces, const os::File& file,
                  const std::string& name, const BulkRunner& runner) {
    const auto write = [&](size_t item) {
        std::vector<std::byte> bytes(pieces[item].bytes);
        folder.read_piece(pieces[item], bytes);
        value_of(file.write(pieces[item].begin, bytes));
        return true;
    };
    if (!pieces.empty()) value_of(file.resize(pieces.back().end));
    run_job(runner, "restoring the region " + name, pieces.size(), write, [](size_t, bool) {});
}

// The pool comes last, so that a pool that exists has its regions.
void make_files(const Folder& folder, const Listing& listing, const Point& point,
                const std::filesystem::path& to, const RestorePointOptions& options,
                RestorePointReport& report) {
    size_t made = 0;
    const auto done = caught([&] {
        if (!report.regions.empty() && os::status_of(to))
            throw_error(Errc::already_exists,
                        quoted(to) + " already exists; restore into an empty directory");
        for (const RestoredRegion& region : report.regions) {
            const auto write = [&](const std::filesystem::path& temporary) {
                return caught([&] {
                    write_region(folder, point.of_region(made),
                                 value_of(os::File::open(temporary, O_WRONLY | O_CREAT | O_EXCL)),
                                 quoted(region.path), options.runner);
                });
            };
            if (os::status_of(region.path))
                throw_error(Errc::already_exists, "the region " + quoted(region.path) +
                                                      " already exists; restore into an empty "
                                                      "directory");
            value_of(os::create_file(region.path, write, os::other_owner_of(folder.directory())));
            ++made;
        }
        make_pool(folder, listing, point, to, options, report);
    });
    if (done) return;
    for (const RestoredRegion& region : std::span(report.regions).first(made))
        ::unlink(region.path.c_str());
    throw done.error();
}

RestorePointReport restore(const Folder& folder, const std::filesystem::path& to,
                           const RestorePointOptions& options) {
    RestorePointReport report;
    const Result<Heartbeat> heartbeat = folder.read_heartbeat();
    const Listing listing = folder.list_backup();
    const Time last = listing.points.back();
    if (options.until.value_or(PointTime::max()) > point_time(last)) {
        if (!heartbeat)
            throw_error(heartbeat.error().code, heartbeat.error().message +
                                                    ", or restore the point of " + text_of(last) +
                                                    " by its time");
        if (heartbeat->point > last) {
            ++report.points_skipped;
            report.pool.notes.push_back(newest_point_missing(folder, heartbeat->point).message);
        }
    }
    const Point point = choose_point(folder, listing, options, report);
    report.time = point_time(point.manifest().time);
    report.has_loss |= report.points_skipped != 0;
    report.left_out = left_out_of(point.pool());
    if (!report.left_out.empty() && !options.allow_partial)
        throw_error(Errc::gap, "nothing was restored, because " + quoted(folder.root()) +
                                   " lacks data: " + joined(report.left_out) +
                                   ". If that data has another backup, set allow_partial");
    report.regions = name_regions(point.pool(), to);
    make_files(folder, listing, point, to, options, report);
    if (point.manifest().is_skewed) report.pool.notes.emplace_back(kSkewedNote);
    if (point.pool().has_archive)
        report.pool.notes.emplace_back(
            "the new pool has no archive; to set one: cinnabar archive POOL FOLDER");
    return report;
}

}  // namespace

}  // namespace backup

Result<RestorePointReport> restore_point(const std::filesystem::path& folder,
                                         const std::filesystem::path& to,
                                         const RestorePointOptions& options) {
    auto report = backup::public_call(
        "restore the pool", [&] { return backup::restore(backup::Folder(folder), to, options); });
    if (!report && report.error().code == Errc::corrupt)
        report.error().message +=
            "; nothing was restored. cinnabar backup --verify lists the times that can be";
    return report;
}

}  // namespace cinnabar

// Implements prune_backup.
//
// It cuts before a full manifest. Each later point needs only files that this one lists, or newer
// ones. That also holds for the point that a running backup is making, so pruning takes no lock.
#include <algorithm>

#include "backup/outside_data.hpp"
#include "backup/point.hpp"
#include "backup/timeline.hpp"
#include "log/backup/archive.hpp"

namespace cinnabar {

namespace backup {

namespace {

using Paths = std::vector<std::filesystem::path>;

// The oldest segments go first, so that an archive never has a hole.
void add_archived_segments(const Folder& folder, const PoolState& oldest, Paths& to) {
    for (const auto& place : {folder.root(), log::Archive::place_in(folder.root(), oldest.id)}) {
        const auto archive = log::Archive::in_folder(place);
        if (!archive || archive->pool() != oldest.id) continue;
        for (const auto& [number, lsns] : value_of(archive->list())) {
            const StreamEntry* const stream = oldest.stream_of(number);
            const uint64_t needed_from = stream != nullptr             ? oldest.begin_of(*stream)
                                         : number > oldest.last_stream ? 0
                                                                       : UINT64_MAX;
            for (const uint64_t lsn : lsns)
                if (lsn < needed_from) to.push_back(archive->path_of(number, lsn));
        }
    }
}

Paths files_before(const Folder& folder, const Listing& listing, const Manifest& first) {
    std::set<DataFile> needed;
    for (const Piece& piece : first.pieces) needed.insert(piece.file);
    Paths paths;
    for (const Time time : listing.points)
        if (time < first.time) paths.push_back(folder.manifest_path(time));
    for (const DataFile& file : listing.data)
        if (file.time < first.time && !needed.contains(file))
            paths.push_back(folder.data_path(file));
    for (const auto& [time, clock] : listing.clocks)
        if (time < first.time) paths.push_back(folder.clock_path(time, clock));
    for (const Time time : listing.prune_marks)
        if (time < first.time) paths.push_back(folder.prune_mark_path(time));
    return paths;
}

void require_restorable(const Folder& folder, const Point& point, const BulkRunner& runner) {
    verify_pieces(folder, point.all_pieces(), runner, [&](const Piece&, const Error& error) {
        throw_error(error.code, error.message + ". The point of " + text_of(point.manifest().time) +
                                    " needs it, so no earlier one was deleted; replace or remove "
                                    "that file, and run a backup");
    });
}

// The mark tells a verification that earlier points were deleted on purpose. A crash may undo any
// of the deletions, so a second file says that those points may lack files meanwhile.
void delete_files(const Folder& folder, Time first_kept, const Paths& paths) {
    const auto mark = folder.open_or_create(folder.prune_mark_path(first_kept)).map([](auto&&) {});
    // Pruning is the remedy for a full disk, so then the mark is made afterwards.
    if (!mark && mark.error().code != Errc::disk_full) throw mark.error();
    // This also covers the points that are kept, whose backup may not have synced their names.
    value_of(os::sync_directory(folder.directory()));
    if (folder.open_or_create(folder.pruning_path())) value_of(os::sync_directory(folder.root()));
    std::set<std::filesystem::path> directories = {folder.directory()};
    for (const std::filesystem::path& path : paths) {
        if (::unlink(path.c_str()) != 0 && errno != ENOENT)
            throw os::failed_to("delete", path).value();
        directories.insert(path.parent_path());
    }
    if (!mark) value_of(folder.open_or_create(folder.prune_mark_path(first_kept)));
    for (const std::filesystem::path& directory : directories)
        value_of(os::sync_directory(directory));
    if (::unlink(folder.pruning_path().c_str()) == 0) value_of(os::sync_directory(folder.root()));
}

bool lacks_any_regions(const PoolState& pool) {
    return std::ranges::any_of(
        pool.services, [&](const ServiceEntry& service) { return lacks_regions(pool, service); });
}

// A node cannot open from a point without its regions, so the last one that has them stays.
Time keeping_regions(const Folder& folder, std::span<const Time> points, Time oldest_wanted,
                     PruneReport& report) {
    if (!lacks_any_regions(folder.read_manifest(points.back()).pool)) return oldest_wanted;
    const auto has_regions = [](const Point& point) {
        return !point.pool().regions.empty() && !lacks_any_regions(point.pool());
    };
    const Time last = last_complete_point(folder, points, has_regions).value_or(oldest_wanted);
    if (last < oldest_wanted)
        report.notes.push_back("the point of " + text_of(last) +
                               " is kept, because no later one has the node's regions; let the "
                               "node back itself up");
    return std::min(last, oldest_wanted);
}

// A gap that is longer than the kept span may be a jump of the clock. Then the points before it are
// younger than they seem. Returns the index of the point before each such gap.
std::vector<size_t> long_gaps(std::span<const Time> times, Time span) {
    std::vector<size_t> gaps;
    for (size_t index = 1; index < times.size() && span != 0; ++index)
        if (times[index] - times[index - 1] > span) gaps.push_back(index - 1);
    return gaps;
}

std::string note_of_gap(const Listing& listing, size_t index) {
    return "nothing is deleted, because no point was made between " +
           text_of(listing.clock_of(listing.points[index])) + " and " +
           text_of(listing.clock_of(listing.points[index + 1])) +
           ", which is longer than the time to keep. If the clock was right, prune across the gap "
           "(--across-gaps)";
}

// What a prune deletes if it keeps a point.
struct Cut {
    Point oldest;
    Paths paths;
};

Cut cut_before(const Folder& folder, const Listing& listing, Time oldest) {
    Cut cut{load_point(folder, oldest), {}};
    const Manifest first = folder.read_manifest(cut.oldest.full_time());
    cut.paths = files_before(folder, listing, first);
    add_archived_segments(folder, first.pool, cut.paths);
    return cut;
}

PruneReport prune(const Folder& folder, std::chrono::seconds keep, const PruneOptions& options) {
    if (keep.count() < 0) throw_error(Errc::invalid_argument, "the time to keep is negative");
    const Listing listing = folder.list_backup();
    std::span<const Time> points = listing.points;
    PruneReport report{.first_kept = point_time(points.front()),
                       .points_kept = points.size(),
                       .counted_from = point_time(points.back())};
    const std::optional<Time> newest = last_complete_point(folder, points);
    if (!newest) return report;
    points = {points.begin(), std::ranges::upper_bound(points, *newest)};
    const std::vector<Time> times = ordered_times(listing, points);
    // If the newest point is in the future, either its time or the clock is wrong.
    const Time end = keep.count() == 0 ? times.back() : std::min(times.back(), clock_now());
    const Time span = std::min(static_cast<Time>(keep.count()), kTimeMax / kSecond) * kSecond;
    report.counted_from = point_time(end);
    const auto after_cutoff = std::ranges::upper_bound(times, end - std::min(span, end));
    // This one shows the state at the cutoff.
    const std::optional<Time> oldest_wanted = last_complete_point(
        folder, points.first(static_cast<size_t>(after_cutoff - times.begin())));
    if (!oldest_wanted) return report;

    const Time oldest = keeping_regions(folder, points, *oldest_wanted, report);
    Cut cut = cut_before(folder, listing, oldest);
    const std::vector<size_t> gaps = long_gaps(times, span);
    const auto doubtful =
        std::ranges::find_if(gaps, [&](size_t index) { return points[index] >= *oldest_wanted; });
    if (doubtful != gaps.end() && !options.across_gaps && !cut.paths.empty()) {
        // A pool that is idle each night has many such gaps. Either of two covers the span.
        const size_t earlier_points = doubtful == gaps.begin() ? 0 : doubtful[-1] + 1;
        const auto earlier = last_complete_point(folder, points.first(earlier_points));
        if (earlier) cut = cut_before(folder, listing, std::min(oldest, *earlier));
        if (!earlier || cut.paths.empty()) {
            report.is_stopped_by_gap = true;
            report.notes.push_back(note_of_gap(listing, *doubtful));
            return report;
        }
    }
    const Time first_kept = cut.oldest.full_time();
    report.first_kept = point_time(first_kept);
    report.points_kept = static_cast<uint64_t>(
        listing.points.end() - std::ranges::lower_bound(listing.points, first_kept));
    report.deleted = std::move(cut.paths);
    if (report.deleted.empty() && !os::status_of(folder.pruning_path())) return report;
    require_restorable(folder, cut.oldest, options.runner);
    for (const std::filesystem::path& path : report.deleted)
        if (const auto status = os::status_of(path))
            report.bytes_deleted += static_cast<uint64_t>(status->st_size);
    if (!options.dry_run) delete_files(folder, first_kept, report.deleted);
    return report;
}

}  // namespace

}  // namespace backup

Result<PruneReport> prune_backup(const std::filesystem::path& folder, std::chrono::seconds keep,
                                 const PruneOptions& options) {
    return backup::public_call(
        "prune the backup", [&] { return backup::prune(backup::Folder(folder), keep, options); });
}

}  // namespace cinnabar

// Implements prune_backup.
//
// It cuts before a full manifest. Each later point needs only files that this one lists, or newer
// ones. That also holds for the point that a running backup is making, so pruning takes no lock.
#include <algorithm>

#include "backup/point.hpp"
#include "log/backup/archive.hpp"

namespace cinnabar {

namespace backup {

namespace {

using Paths = std::vector<std::filesystem::path>;

// The oldest segments go first, so that an archive never has a hole.
void add_archived_segments(const Folder& folder, const PoolState& oldest, Time cutoff, Paths& to) {
    for (const auto& place : {folder.root(), log::Archive::place_in(folder.root(), oldest.id)}) {
        const auto archive = log::Archive::in_folder(place);
        if (!archive || archive->pool() != oldest.id) continue;
        for (const auto& [number, lsns] : value_of(archive->list())) {
            const StreamEntry* const stream = oldest.stream_of(number);
            const uint64_t needed_from = stream != nullptr             ? oldest.begin_of(*stream)
                                         : number > oldest.last_stream ? 0
                                                                       : UINT64_MAX;
            for (const uint64_t lsn : lsns) {
                std::filesystem::path path = archive->path_of(number, lsn);
                if (lsn >= needed_from || time_of_change(path).value_or(0) > cutoff) break;
                to.push_back(std::move(path));
            }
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

// The mark tells a verification that the earlier points may lack files.
void delete_files(const Folder& folder, Time first_kept, const Paths& paths) {
    const auto mark = os::File::open(folder.prune_mark_path(first_kept),
                                     O_RDONLY | O_CREAT | O_NOFOLLOW | O_NONBLOCK);
    // Pruning is the remedy for a full disk, so then the mark is made afterwards.
    if (!mark && mark.error().code != Errc::disk_full) throw mark.error();
    // This also covers the points that are kept, whose backup may not have synced their names.
    value_of(os::sync_directory(folder.directory()));
    std::set<std::filesystem::path> directories;
    for (const std::filesystem::path& path : paths) {
        if (::unlink(path.c_str()) != 0 && errno != ENOENT)
            throw os::failed_to("delete", path).value();
        directories.insert(path.parent_path());
    }
    os::give_to(os::other_owner_of(os::status_of(folder.directory())),
                value_of(os::File::open(folder.prune_mark_path(first_kept),
                                        O_RDONLY | O_CREAT | O_NOFOLLOW | O_NONBLOCK)));
    directories.insert(folder.directory());
    for (const std::filesystem::path& directory : directories)
        value_of(os::sync_directory(directory));
}

PruneReport prune(const Folder& folder, std::chrono::seconds keep, const PruneOptions& options) {
    if (keep.count() < 0) throw_error(Errc::invalid_argument, "the time to keep is negative");
    const Listing listing = folder.list_backup();
    const Time now = clock_now();
    const Time cutoff = now - std::min(static_cast<Time>(keep.count()), now / kSecond) * kSecond;
    const std::span<const Time> points = listing.points;
    PruneReport report{point_time(points.front()), points.size()};
    // This one shows the state at the cutoff.
    const std::optional<Time> oldest_wanted =
        last_complete_point(folder, {points.begin(), std::ranges::upper_bound(points, cutoff)});
    if (!oldest_wanted) return report;
    const Point point = load_point(folder, *oldest_wanted);
    const Manifest first = folder.read_manifest(point.full_time());
    report.first_kept = point_time(first.time);
    report.points_kept =
        static_cast<uint64_t>(points.end() - std::ranges::lower_bound(points, first.time));
    report.deleted = files_before(folder, listing, first);
    add_archived_segments(folder, first.pool, cutoff, report.deleted);
    if (report.deleted.empty()) return report;
    require_restorable(folder, point, options.runner);
    for (const std::filesystem::path& path : report.deleted)
        if (const auto status = os::status_of(path))
            report.bytes_deleted += static_cast<uint64_t>(status->st_size);
    if (!options.dry_run) delete_files(folder, first.time, report.deleted);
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

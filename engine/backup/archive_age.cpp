// Implements examine_archive.
#include <algorithm>

#include "backup/point.hpp"
#include "log/backup/archive.hpp"
#include "pool/file/pool_view.hpp"

namespace cinnabar {

namespace backup {

namespace {

ArchiveAge examine(const std::filesystem::path& path, std::chrono::milliseconds lock_timeout) {
    const auto view = value_of(pool::PoolView::open(path, {.lock_timeout = lock_timeout}));
    const std::optional<log::Archive> archive = value_of(log::Archive::of_pool(*view->space()));
    if (!archive) throw_error(Errc::not_found, quoted(path) + " has no archive");
    value_of(archive->check_owner());
    ArchiveAge age;
    for (const auto& [stream, lsns] : value_of(archive->list()))
        if (const auto time = time_of_change(archive->path_of(stream, lsns.back())))
            age.newest_segment = std::max(age.newest_segment, std::optional(point_time(*time)));
    const Folder folder(archive->folder());
    const Listing listing = folder.list();
    const auto is_own = [&](const Manifest& manifest) {
        return manifest.pool.id == archive->pool();
    };
    const std::optional<Manifest> own = folder.find_newest(listing.points, is_own);
    if (!own) return age;
    const auto complete = last_complete_point(
        folder, {listing.points.begin(), std::ranges::upper_bound(listing.points, own->time)});
    if (!complete || !is_own(folder.read_manifest(*complete))) return age;
    age.newest_point = point_time(*complete);
    age.point_made_at = point_time(listing.clock_of(*complete));
    return age;
}

}  // namespace

}  // namespace backup

Result<ArchiveAge> examine_archive(const std::filesystem::path& pool,
                                   std::chrono::milliseconds lock_timeout) {
    return backup::public_call("examine the archive",
                               [&] { return backup::examine(pool, lock_timeout); });
}

}  // namespace cinnabar

// Implements examine_archive.
#include <algorithm>

#include "backup/folder.hpp"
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
    const auto is_own = [&](const Manifest& manifest) {
        return manifest.pool.id == archive->pool();
    };
    if (const auto time = Folder(archive->folder()).find_newest(is_own))
        age.newest_point = point_time(*time);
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

#include "backup/claim.hpp"

#include <sys/file.h>

namespace cinnabar::backup {

namespace {

// A restore or a copy gives a pool a new id, and the pool remembers the old one.
void require_related(const Folder& folder, const format::Superblock& pool) {
    const auto is_related = [&](const format::PoolId& id) {
        return id == pool.pool_id || id == pool.copied_from;
    };
    const auto archive = log::Archive::in_folder(folder.root());
    if (!archive && archive.error().code != Errc::not_found) throw archive.error();
    if (archive && is_related(archive->pool())) return;
    bool is_foreign = archive.has_value();
    for (std::vector<Time> points = folder.list().points; !points.empty(); points.pop_back())
        if (const auto manifest = caught([&] { return folder.read_manifest(points.back()); })) {
            if (is_related(manifest->pool.id)) return;
            is_foreign = true;
        }
    if (is_foreign)
        throw_error(Errc::invalid_argument,
                    quoted(folder.root()) +
                        " is the backup or the archive of another pool; choose another folder");
}

void make_directory(const Folder& folder, const LivePool& pool) {
    const os::File file = os::File::open_quietly(pool.path());
    if (!log::Archive::in_folder(folder.root())) {
        log::Archive archive(folder.root(), pool.superblock().pool_id);
        archive.create_for(file);
        value_of(archive.claim());
    }
    constexpr mode_t kMode = 0700;
    if (::mkdir(folder.directory().c_str(), kMode) == 0)
        os::give_to(os::other_owner_of(os::status_of(folder.root())),
                    value_of(os::File::open(folder.directory(), O_RDONLY | O_NOFOLLOW)));
    else if (errno != EEXIST)
        throw os::failed_to("create", folder.directory()).value();
    value_of(os::sync_directory(folder.root()));
}

}  // namespace

Claim::Claim(const Folder& folder, const LivePool& pool) {
    require_related(folder, pool.superblock());
    make_directory(folder, pool);
    const std::filesystem::path path = folder.directory() / "lock";
    const bool is_new = !os::status_of(path);
    lock_ = value_of(os::File::open(path, O_RDWR | O_CREAT | O_NOFOLLOW | O_NONBLOCK));
    if (is_new) os::give_to(os::other_owner_of(os::status_of(folder.directory())), lock_);
    if (::flock(lock_.descriptor(), LOCK_EX | LOCK_NB) == 0) return;
    if (errno != EWOULDBLOCK) throw os::failed_to("lock", path).value();
    throw_error(Errc::locked, "another backup is writing to " + quoted(folder.root()) +
                                  "; stop that one, or choose another folder");
}

// A child of fork() shares the lock, and would keep it after the descriptor is closed here.
Claim::~Claim() {
    if (::getpid() == process_) ::flock(lock_.descriptor(), LOCK_UN);
}

void Claim::require_intact() const {
    if (::getpid() != process_)
        throw_error(Errc::forked, "the backup was opened before fork: the child cannot update it");
    if (!os::is_same_file(lock_.status(), os::status_of(lock_.path())))
        throw_error(Errc::not_found, "the backup " +
                                         quoted(lock_.path().parent_path().parent_path()) +
                                         " is gone; check that its file system is mounted, and "
                                         "start the backup again");
}

}  // namespace cinnabar::backup

#include "backup/claim.hpp"

#include <sys/file.h>

namespace cinnabar::backup {

namespace {

// A restore or a copy gives a pool a new id, and the pool remembers the old ones. The points
// decide, because a copy of the folder may have nothing else.
void require_related(const Folder& folder, const Listing& listing, const format::Superblock& pool) {
    const auto is_related = [&](const format::PoolId& id) {
        return std::ranges::count(format::ancestry_of(pool), id) != 0;
    };
    bool is_foreign = false;
    const auto is_wanted = [&](const Manifest& manifest) {
        is_foreign = !is_related(manifest.pool.id);
        return !is_foreign;
    };
    if (folder.find_newest(listing.points, is_wanted)) return;
    const auto archive = log::Archive::in_folder(folder.root());
    if (!archive && archive.error().code != Errc::not_found) throw archive.error();
    if (is_foreign || (archive && !is_related(archive->pool())))
        throw_error(Errc::invalid_argument,
                    quoted(folder.root()) +
                        " is the backup or the archive of another pool; choose another folder");
}

// Making the archive anew would let the writer release records into the wrong file system.
void require_own_archive(const Folder& folder, const LivePool& pool) {
    const std::optional<log::Archive> archive = pool.archive();
    if (!archive) return;
    const auto plain = [](const std::filesystem::path& path) {
        std::error_code ignored;
        return std::filesystem::weakly_canonical(path, ignored) / "";
    };
    const std::filesystem::path place = plain(archive->folder());
    if (place != plain(folder.root()) &&
        place != plain(log::Archive::place_in(folder.root(), archive->pool())))
        return;
    if (auto found = archive->check_owner(); !found) {
        found.error().message +=
            ". It is the pool's archive, so a backup does not create it; if "
            "it is lost for good, set it again with cinnabar archive";
        throw found.error();
    }
}

// A restored pool gets the place for an archive, which shows `cinnabar archive` that the pools
// restored from it belong here too.
void make_directory(const Folder& folder, const LivePool& pool) {
    const format::PoolId id = pool.superblock().pool_id;
    const auto first = log::Archive::in_folder(folder.root());
    log::Archive own(
        first && first->pool() != id ? log::Archive::place_in(folder.root(), id) : folder.root(),
        id);
    const std::filesystem::path parent =
        (folder.root().has_filename() ? folder.root() : folder.root().parent_path()).parent_path();
    if (std::error_code error; !std::filesystem::exists(parent, error) && !error)
        throw_error(Errc::not_found, "cannot begin a backup in " + quoted(folder.root()) +
                                         ": there is no directory " + quoted(parent) +
                                         "; check that its file system is mounted, or create it");
    own.create_for(os::File::open_quietly(pool.path()));
    if (auto claimed = own.check_owner() ? own.sync_names() : own.claim(); !claimed) {
        claimed.error().message = "cannot begin a backup: " + claimed.error().message;
        throw claimed.error();
    }
    constexpr mode_t kMode = 0700;
    if (::mkdir(folder.directory().c_str(), kMode) == 0)
        os::give_to(os::other_owner_of(folder.root()),
                    value_of(os::File::open(folder.directory(), O_RDONLY | O_NOFOLLOW)));
    else if (errno != EEXIST)
        throw os::failed_to("create", folder.directory()).value();
    value_of(os::sync_directory(folder.root()));
}

}  // namespace

// A folder that has been used before is locked first, so that one listing is enough.
Claim::Claim(const Folder& folder, const LivePool& pool, Listing& listing) {
    const std::filesystem::path path = folder.directory() / "lock";
    const auto lock = [&] {
        lock_ = value_of(folder.open_or_create(path));
        if (::flock(lock_.descriptor(), LOCK_EX | LOCK_NB) == 0) return;
        if (errno != EWOULDBLOCK) throw os::failed_to("lock", path).value();
        throw_error(Errc::locked, "another backup is writing to " + quoted(folder.root()) +
                                      "; stop that one, or choose another folder");
    };
    const bool is_locked = os::status_of(path) && caught(lock);
    listing = folder.list();
    require_related(folder, listing, pool.superblock());
    require_own_archive(folder, pool);
    make_directory(folder, pool);
    if (is_locked) return;
    lock();
    listing = folder.list();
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

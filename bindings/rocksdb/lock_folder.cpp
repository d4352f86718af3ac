#include "lock_folder.hpp"

#include <fcntl.h>

#include <cerrno>

#include "os/ownership.hpp"

namespace cinnabar::rocks {

bool has_lock_folder(const Path& database) {
    return std::filesystem::is_directory(database / "LOCK");
}

Path lock_file_of(const Path& database) {
    if (!has_lock_folder(database)) return database / "LOCK";
    return std::filesystem::canonical(database) / "LOCK" / "LOCK";
}

os::Descriptor lock_database(const Path& database) {
    const Path path = lock_file_of(database);
    os::Descriptor file = os::Descriptor::open(path, O_WRONLY | O_CREAT, 0666);
    check_call(file.valid(), "open", path);
    struct flock whole = {};
    whole.l_type = F_WRLCK;
    const bool is_locked = ::fcntl(file.get(), F_OFD_SETLK, &whole) == 0;
    if (!is_locked && (errno == EAGAIN || errno == EACCES))
        throw_error(Errc::locked, "the database " + quoted(database) + " is open: close it first");
    check_call(is_locked, "lock", path);
    return file;
}

// If another process creates LOCK between the two renames, the second one fails.
void create_lock_folder(const Path& database) {
    const Path lock = database / "LOCK", draft = database / "LOCK.cinnabar-new";
    std::filesystem::remove_all(draft);
    std::filesystem::create_directory(draft);
    if (const auto model = os::ownership_of(database))
        os::set_ownership(value_of(os::File::open(draft, O_RDONLY | O_DIRECTORY | O_NOFOLLOW)),
                          *model);
    std::filesystem::rename(lock, draft / "LOCK");
    std::filesystem::rename(draft, lock);
    sync_folder(database);
}

void remove_lock_folder(const Path& database) {
    if (!has_lock_folder(database)) return;
    std::filesystem::remove_all(database / "LOCK");
    sync_folder(database);
}

}  // namespace cinnabar::rocks

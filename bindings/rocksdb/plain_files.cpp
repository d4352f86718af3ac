#include "plain_files.hpp"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <utility>

namespace cinnabar::rocks {

namespace {

void check_call(bool has_worked, const std::string& action, const Path& path) {
    if (has_worked) return;
    const int number = errno;
    throw_error(
        number == ENOSPC || number == EDQUOT ? Errc::disk_full : Errc::io,
        "cannot " + action + " " + quoted(path) + ": " + std::generic_category().message(number));
}

}  // namespace

Path folder_of(const Path& file) {
    return file.has_parent_path() ? file.parent_path() : ".";
}

bool is_same(const Path& one, const Path& other) {
    std::error_code missing;
    return std::filesystem::equivalent(one, other, missing);
}

std::optional<std::string> read_head(const Path& path) {
    const os::Descriptor file = os::Descriptor::open(path, O_RDONLY);
    if (!file.valid() && (errno == ENOENT || errno == ENOTDIR)) return {};
    check_call(file.valid(), "open", path);
    std::string head(16 << 10, '\0');
    const auto length = os::File(file.get(), path).read(0, std::as_writable_bytes(std::span(head)));
    check_call(length.has_value(), "read", path);
    head.resize(*length);
    return head;
}

void replace_file(const Path& path, const Path& like, const std::function<std::string()>& next) {
    const Path draft = path.native() + ".cinnabar-new";
    ::unlink(draft.c_str());
    Result<void> done = caught_any([&] {
        const os::Descriptor made = os::Descriptor::open(draft, O_WRONLY | O_CREAT | O_EXCL, 0666);
        check_call(made.valid(), "create", draft);
        const os::File file(made.get(), draft);
        if (const auto model = os::status_of(like)) {
            os::change_owner(made.get(), model->st_uid, model->st_gid);
            ::fchmod(made.get(), model->st_mode & 0666);
        }
        uint64_t offset = 0;
        for (std::string piece; !(piece = next()).empty(); offset += piece.size())
            value_of(file.write(offset, std::as_bytes(std::span(piece))));
        check_call(::fsync(made.get()) == 0, "write", draft);
        check_call(std::rename(draft.c_str(), path.c_str()) == 0, "replace", path);
    });
    if (!done) ::unlink(draft.c_str());
    value_of(std::move(done));
    sync_folder(folder_of(path));
}

void replace_file(const Path& path, const Path& like, std::string content) {
    replace_file(path, like, [&] { return std::exchange(content, {}); });
}

void sync_folder(const Path& path) {
    const os::Descriptor folder = os::Descriptor::open(path, O_RDONLY);
    check_call(folder.valid() && ::fsync(folder.get()) == 0, "sync", path);
}

void sync_name_of_folder(const Path& path) {
    const Path parent = path / "..";
    const os::Descriptor folder = os::Descriptor::open(parent, O_RDONLY);
    check_call(folder.valid() ? ::fsync(folder.get()) == 0 || errno == EINVAL || errno == EROFS
                              : errno == EACCES || errno == EPERM,
               "sync", parent);
}

os::Descriptor lock_database(const Path& folder) {
    const Path path = folder / "LOCK";
    os::Descriptor file = os::Descriptor::open(path, O_WRONLY | O_CREAT, 0666);
    check_call(file.valid(), "open", path);
    struct flock whole = {};
    whole.l_type = F_WRLCK;
    const bool is_locked = ::fcntl(file.get(), F_OFD_SETLK, &whole) == 0;
    if (!is_locked && (errno == EAGAIN || errno == EACCES))
        throw_error(Errc::locked, "the database " + quoted(folder) + " is open: close it first");
    check_call(is_locked, "lock", path);
    return file;
}

}  // namespace cinnabar::rocks

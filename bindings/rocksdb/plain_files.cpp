#include "plain_files.hpp"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <utility>

#include "os/file.hpp"

namespace cinnabar::rocks {

namespace {

void check_call(bool has_worked, const std::string& action, const Path& path) {
    if (has_worked) return;
    const int number = errno;
    refuse(number == ENOSPC || number == EDQUOT ? Errc::disk_full : Errc::io,
           "cannot " + action + " " + shown(path) + ": " + std::generic_category().message(number));
}

}  // namespace

void refuse(Errc code, std::string message) {
    throw Error{code, std::move(message), std::nullopt, std::nullopt};
}

std::string shown(const Path& path) {
    return "'" + path.native() + "'";
}

Path folder_of(const Path& file) {
    return file.has_parent_path() ? file.parent_path() : ".";
}

bool is_same(const Path& one, const Path& other) {
    std::error_code missing;
    return std::filesystem::equivalent(one, other, missing);
}

std::optional<std::string> read_head(const Path& path) {
    const StdioFile file(std::fopen(path.c_str(), "re"), std::fclose);
    if (!file && (errno == ENOENT || errno == ENOTDIR)) return {};
    check_call(file != nullptr, "open", path);
    std::string head(16 << 10, '\0');
    head.resize(std::fread(head.data(), 1, head.size(), file.get()));
    check_call(std::ferror(file.get()) == 0, "read", path);
    return head;
}

void replace_file(const Path& path, const Path& like, const std::function<std::string()>& next) {
    const Path draft = path.native() + ".cinnabar-new";
    ::unlink(draft.c_str());
    Result<void> done = attempt([&] {
        const StdioFile file(std::fopen(draft.c_str(), "wxe"), std::fclose);
        check_call(file != nullptr, "create", draft);
        const int descriptor = ::fileno(file.get());
        if (struct stat model = {}; ::stat(like.c_str(), &model) == 0) {
            os::File(descriptor, {}).take_owner_of(model);
            ::fchmod(descriptor, model.st_mode & 0666);
        }
        for (std::string piece; !(piece = next()).empty();)
            check_call(std::fwrite(piece.data(), piece.size(), 1, file.get()) == 1, "write", draft);
        check_call(std::fflush(file.get()) == 0 && ::fsync(descriptor) == 0, "write", draft);
        check_call(std::rename(draft.c_str(), path.c_str()) == 0, "replace", path);
    });
    if (!done) ::unlink(draft.c_str());
    unwrap(std::move(done));
    sync_folder(folder_of(path));
}

void replace_file(const Path& path, const Path& like, std::string content) {
    replace_file(path, like, [&] { return std::exchange(content, {}); });
}

void sync_folder(const Path& path) {
    const StdioFile folder(std::fopen(path.c_str(), "re"), std::fclose);
    check_call(folder && ::fsync(::fileno(folder.get())) == 0, "sync", path);
}

void sync_name_of_folder(const Path& path) {
    const Path parent = path / "..";
    const StdioFile folder(std::fopen(parent.c_str(), "re"), std::fclose);
    check_call(folder ? ::fsync(::fileno(folder.get())) == 0 || errno == EINVAL || errno == EROFS
                      : errno == EACCES || errno == EPERM,
               "sync", parent);
}

StdioFile lock_database(const Path& folder) {
    const Path path = folder / "LOCK";
    StdioFile file(std::fopen(path.c_str(), "ae"), std::fclose);
    check_call(file != nullptr, "open", path);
    struct flock whole = {};
    whole.l_type = F_WRLCK;
    const bool is_locked = ::fcntl(::fileno(file.get()), F_OFD_SETLK, &whole) == 0;
    if (!is_locked && (errno == EAGAIN || errno == EACCES))
        refuse(Errc::locked, "the database " + shown(folder) + " is open: close it first");
    check_call(is_locked, "lock", path);
    return file;
}

}  // namespace cinnabar::rocks

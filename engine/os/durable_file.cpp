#include "os/durable_file.hpp"

#include <cinttypes>
#include <cstdio>
#include <tuple>

#include "os/file_system.hpp"

namespace cinnabar::os {

namespace {

using std::filesystem::path;

// Removes the file, unless it has been renamed.
struct TemporaryFile {
    path name;
    ~TemporaryFile() { ::unlink(name.c_str()); }
};

path directory_of(const path& file) {
    return file.has_parent_path() ? file.parent_path() : ".";
}

Result<void> check_place(const path& file) {
    if (struct stat status = {}; ::lstat(file.c_str(), &status) == 0)
        return fail(Errc::already_exists,
                    quoted(file) + " already exists; remove it or choose another name");
    if (errno != ENOENT) return failed_to("create", file);
    if (file.filename().empty() || file.filename() == "." || file.filename() == "..")
        return fail(Errc::invalid_argument, quoted(file) + " is not a file name");
    const Descriptor directory = Descriptor::open(directory_of(file), O_RDONLY | O_DIRECTORY);
    if (const int number = errno; !directory.valid())
        return fail(system_error(number, "create " + quoted(file) + ": cannot open its directory"));
    const FileSystem file_system = file_system_of(directory.get());
    if (!file_system.pseudo) return {};
    return fail(Errc::cannot_map, quoted(file) + " would be on " + file_system.name +
                                      ", which does not support memory-mapped files; choose a "
                                      "file system on a disk, on persistent memory, or tmpfs");
}

// Some file systems lack RENAME_NOREPLACE, but a link also fails if the name is taken.
bool rename_to_free_name(const path& from, const path& to) {
    if (::renameat2(AT_FDCWD, from.c_str(), AT_FDCWD, to.c_str(), RENAME_NOREPLACE) == 0)
        return true;
    if ((errno != EINVAL && errno != ENOSYS) || ::link(from.c_str(), to.c_str()) != 0) return false;
    ::unlink(from.c_str());
    return true;
}

Result<void> rename_durably(const File& file, const path& to, bool replaces) {
    if (::fsync(file.descriptor()) != 0) return failed_to("sync", to);
    if (replaces ? ::rename(file.path().c_str(), to.c_str()) == 0
                 : rename_to_free_name(file.path(), to)) {
        auto synced = sync_directory(directory_of(to));
        if (!synced && !replaces) ::unlink(to.c_str());
        return synced;
    }
    if (errno != EEXIST) return failed_to("rename the new file to", to);
    return fail(
        Errc::already_exists,
        quoted(to) + " was created by another process in the meantime; choose another name");
}

}  // namespace

std::optional<Owner> other_owner_of(const std::optional<struct stat>& file) {
    if (::geteuid() != 0 || !file || file->st_uid == 0) return {};
    return Owner{file->st_uid, file->st_gid};
}

void give_to(const std::optional<Owner>& owner, const File& file) {
    if (owner) std::ignore = ::fchown(file.descriptor(), owner->user, owner->group);
}

// A file system that cannot sync a directory returns EINVAL.
Result<void> sync_directory(const path& directory) {
    const Descriptor file = Descriptor::open(directory, O_RDONLY | O_DIRECTORY);
    if (file.valid() && (::fsync(file.get()) == 0 || errno == EINVAL)) return {};
    return failed_to("sync the directory", directory);
}

Result<void> replace_file(const std::filesystem::path& path, const std::filesystem::path& temporary,
                          std::initializer_list<Bytes> parts, const std::optional<Owner>& owner) {
    ::unlink(temporary.c_str());
    const Descriptor opened = Descriptor::open(temporary, O_WRONLY | O_CREAT | O_EXCL);
    if (!opened.valid()) return failed_to("write", path);
    const TemporaryFile unfinished{temporary};
    const File file(opened.get(), path);  // Errors name the file that the caller knows.
    give_to(owner, file);
    uint64_t offset = 0;
    for (const Bytes& part : parts) {
        if (auto done = file.write(offset, part); !done) return done;
        offset += part.size();
    }
    return rename_durably({opened.get(), temporary}, path, true);
}

Result<void> create_file(const std::filesystem::path& path,
                         const std::function<Result<void>(const std::filesystem::path&)>& write,
                         const std::optional<Owner>& owner) {
    uint64_t random = 0;
    if (auto done = check_place(path); !done) return done;
    if (auto done = fill_randomly(std::as_writable_bytes(std::span(&random, 1))); !done)
        return done;
    char name[64];
    std::snprintf(name, sizeof name, "cinnabar-creating.%d.%016" PRIx64, ::getpid(), random);
    const TemporaryFile unfinished{path.parent_path() / name};
    if (auto done = write(unfinished.name); !done) return done;
    const auto file = File::open(unfinished.name, O_RDONLY | O_NOFOLLOW | O_NONBLOCK);
    if (!file) return fail(file.error());
    give_to(owner, *file);
    return rename_durably(*file, path, false);
}

}  // namespace cinnabar::os

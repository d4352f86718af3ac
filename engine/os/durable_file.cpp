#include "os/durable_file.hpp"

#include <cinttypes>
#include <csignal>
#include <cstdio>
#include <tuple>

#include "os/file_system.hpp"
#include "os/ownership.hpp"
#include "os/sync_owner.hpp"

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

constexpr std::string_view kDraftPrefix = "cinnabar-creating.";

// The creator of a draft locks one byte of the directory, which the draft's random number selects.
// That shows it to be alive also from another PID namespace.
struct flock draft_lock(short type, uint64_t random) {
    struct flock lock = {};
    lock.l_type = type;
    lock.l_whence = SEEK_SET;
    lock.l_start = static_cast<off_t>(random >> 2);
    lock.l_len = 1;
    return lock;
}

std::string draft_name(pid_t process, uint64_t random) {
    char suffix[32];
    std::snprintf(suffix, sizeof suffix, "%d.%016" PRIx64, process, random);
    return std::string(kDraftPrefix) + suffix;
}

// Release 0.3.0 takes no lock, so the process must be gone too.
bool is_abandoned_draft(const std::string& name, const Descriptor& directory) {
    if (!name.starts_with(kDraftPrefix)) return false;
    char* rest = nullptr;
    const auto process = static_cast<pid_t>(std::strtol(&name[kDraftPrefix.size()], &rest, 10));
    const uint64_t random = *rest == '.' ? std::strtoull(rest + 1, nullptr, 16) : 0;
    struct flock lock = draft_lock(F_WRLCK, random);
    return process > 0 && name == draft_name(process, random) &&
           (process == ::getpid() || (::kill(process, 0) != 0 && errno == ESRCH)) &&
           ::fcntl(directory.get(), F_OFD_GETLK, &lock) == 0 && lock.l_type == F_UNLCK;
}

// Other machines do not see the locks of a directory, so shared file systems are left alone.
void remove_abandoned_drafts(const path& name, const Descriptor& directory) {
    const FileSystem kind = file_system_of(directory.get());
    if (kind.flock != Flock::separate || kind.name == "fuse" || kind.name == FileSystem().name)
        return;
    std::error_code error;
    for (std::filesystem::directory_iterator entry(name, error), end; !error && entry != end;
         entry.increment(error))
        if (is_abandoned_draft(entry->path().filename(), directory))
            ::unlink(entry->path().c_str());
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
    if (sync_with_metadata(file.descriptor()) != 0) return failed_to("sync", to);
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

std::optional<Owner> unless_root(const std::optional<Ownership>& found) {
    if (!found || found->user == 0) return {};
    return Owner{found->user, found->group};
}

}  // namespace

std::optional<Owner> other_owner_of(const File& file) {
    return ::geteuid() == 0 ? unless_root(ownership_of(file)) : std::nullopt;
}

std::optional<Owner> other_owner_of(const std::filesystem::path& path) {
    return ::geteuid() == 0 ? unless_root(ownership_of(path)) : std::nullopt;
}

void give_to(const std::optional<Owner>& owner, const File& file) {
    if (const auto status = owner ? file.status() : std::nullopt)
        set_ownership(file, {owner->user, owner->group, status->st_mode & ALLPERMS});
}

Result<std::optional<struct stat>> look_up(const std::filesystem::path& path) {
    if (struct stat status = {}; ::stat(path.c_str(), &status) == 0) return status;
    if (errno == ENOENT || errno == ENOTDIR) return std::nullopt;
    return failed_to("examine", path);
}

// A file system that cannot sync a directory returns EINVAL.
Result<void> sync_directory(const path& directory) {
    const Descriptor file = Descriptor::open(directory, O_RDONLY | O_DIRECTORY);
    if (file.valid() && (sync_with_metadata(file.get()) == 0 || errno == EINVAL)) return {};
    return failed_to("sync the directory", directory);
}

Result<void> replace_file(const std::filesystem::path& path, const std::filesystem::path& temporary,
                          mode_t mode, const std::function<Result<void>(const File&)>& write) {
    ::unlink(temporary.c_str());
    const Descriptor opened = Descriptor::open(temporary, O_WRONLY | O_CREAT | O_EXCL, mode);
    if (!opened.valid()) return failed_to("write", path);
    const TemporaryFile unfinished{temporary};
    // Errors name the file that the caller knows.
    if (auto done = write({opened.get(), path}); !done) return done;
    return rename_durably({opened.get(), temporary}, path, true);
}

Result<void> replace_file(const std::filesystem::path& path, const std::filesystem::path& temporary,
                          std::initializer_list<Bytes> parts, const std::optional<Owner>& owner) {
    return replace_file(path, temporary, 0600, [&](const File& file) -> Result<void> {
        give_to(owner, file);
        uint64_t offset = 0;
        for (const Bytes& part : parts) {
            if (auto done = file.write(offset, part); !done) return done;
            offset += part.size();
        }
        return {};
    });
}

Result<void> create_file(const std::filesystem::path& path,
                         const std::function<Result<void>(const std::filesystem::path&)>& write,
                         const std::optional<Owner>& owner) {
    uint64_t random = 0;
    if (auto done = check_place(path); !done) return done;
    if (auto done = fill_randomly(std::as_writable_bytes(std::span(&random, 1))); !done)
        return done;
    const Descriptor directory = Descriptor::open(directory_of(path), O_RDONLY | O_DIRECTORY);
    if (struct flock lock = draft_lock(F_RDLCK, random);
        ::fcntl(directory.get(), F_OFD_SETLK, &lock) == 0)
        remove_abandoned_drafts(directory_of(path), directory);
    const TemporaryFile unfinished{path.parent_path() / draft_name(::getpid(), random)};
    if (auto done = write(unfinished.name); !done) return done;
    const auto file = File::open(unfinished.name, O_RDONLY | O_NOFOLLOW | O_NONBLOCK);
    if (!file) return fail(file.error());
    give_to(owner, *file);
    return rename_durably(*file, path, false);
}

}  // namespace cinnabar::os

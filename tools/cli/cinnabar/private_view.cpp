#include "private_view.hpp"

#include <dirent.h>
#include <fcntl.h>
#include <sched.h>
#include <sys/mount.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <csignal>
#include <cstring>
#include <memory>
#include <optional>

#include "cinnabar/files.hpp"
#include "interruption.hpp"
#include "output.hpp"

namespace cinnabar::tool {

namespace fs = std::filesystem;

namespace {

[[noreturn]] void throw_system_error(const std::string& what, int number) {
    throw Error{number == ENOENT ? Errc::not_found : Errc::io, what + ": " + std::strerror(number),
                std::nullopt, std::nullopt};
}

bool is_within(const fs::path& path, const fs::path& folder) {
    return std::mismatch(folder.begin(), folder.end(), path.begin(), path.end()).first ==
           folder.end();
}

// overlayfs, and many commands, leave directories that their owner may not enter or change. It
// descends by descriptors, because a path in the view may be longer than PATH_MAX.
void remove_tree(const fs::path& name, int parent = AT_FDCWD) {
    if (::unlinkat(parent, name.c_str(), 0) == 0 || errno == ENOENT) return;
    if (errno != EISDIR) throw_system_error("cannot remove '" + name.string() + "'", errno);
    ::fchmodat(parent, name.c_str(), 0700, 0);
    const int opened =
        ::openat(parent, name.c_str(), O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    const std::unique_ptr<DIR, int (*)(DIR*)> entries(opened < 0 ? nullptr : ::fdopendir(opened),
                                                      ::closedir);
    if (!entries) throw_system_error("cannot list '" + name.string() + "'", errno);
    while (const dirent* const entry = ::readdir(entries.get()))
        if (const std::string_view child = entry->d_name; child != "." && child != "..")
            remove_tree(child, opened);
    if (::unlinkat(parent, name.c_str(), AT_REMOVEDIR) != 0)
        throw_system_error("cannot remove '" + name.string() + "'", errno);
}

void copy_attributes(const struct stat& from, const fs::path& to) {
    [[maybe_unused]] const bool has_group =
        ::lchown(to.c_str(), from.st_uid, from.st_gid) == 0 ||
        ::lchown(to.c_str(), static_cast<uid_t>(-1), from.st_gid) == 0;
    if (!S_ISLNK(from.st_mode)) fs::permissions(to, static_cast<fs::perms>(from.st_mode & 07777));
    const timespec times[] = {from.st_atim, from.st_mtim};
    ::utimensat(AT_FDCWD, to.c_str(), times, AT_SYMLINK_NOFOLLOW);
}

struct stat status_of_link(const fs::path& path) {
    struct stat status = {};
    if (::lstat(path.c_str(), &status) != 0)
        throw_system_error("cannot look up '" + path.string() + "'", errno);
    return status;
}

// Special files are left out.
void copy_tree(const fs::path& from, const fs::path& to, const fs::path& skipped, dev_t device) {
    const struct stat status = status_of_link(from);
    if (Interruption::has_come()) throw_system_error("cannot copy the folder", EINTR);
    if (S_ISDIR(status.st_mode)) {
        if (status.st_dev != device)
            throw_system_error("cannot copy '" + from.string() + "'", EXDEV);
        fs::create_directory(to);
        for (const fs::path& entry : fs::directory_iterator(from))
            if (entry != skipped) copy_tree(entry, to / entry.filename(), skipped, device);
    } else if (S_ISREG(status.st_mode)) {
        fs::copy_file(from, to);
    } else if (S_ISLNK(status.st_mode)) {
        fs::copy_symlink(from, to);
    } else {
        return;
    }
    copy_attributes(status, to);
}

// Everything that the child needs is made before fork(), because the parent has threads.
struct Launch {
    PrivateView::Kind kind;
    std::string folder, scratch, working_directory;
    std::vector<std::string> command, environment;
    bool output_to_stderr;
    std::string user_map = std::to_string(::geteuid()) + " " + std::to_string(::geteuid()) + " 1";
    std::string group_map = std::to_string(::getegid()) + " " + std::to_string(::getegid()) + " 1";
};

bool write_setting(const char* path, std::string_view text) {
    const int file = ::open(path, O_WRONLY | O_CLOEXEC);
    return file >= 0 && ::write(file, text.data(), text.size()) > 0;
}

// A privileged process needs no user namespace, and so keeps all user ids. The options of the mount
// have relative paths, which need no quoting.
bool mount_view(const Launch& launch) {
    if (::unshare(CLONE_NEWNS) != 0 && !(::unshare(CLONE_NEWUSER | CLONE_NEWNS) == 0 &&
                                         write_setting("/proc/self/setgroups", "deny") &&
                                         write_setting("/proc/self/uid_map", launch.user_map) &&
                                         write_setting("/proc/self/gid_map", launch.group_map)))
        return false;
    if (::mount(nullptr, "/", nullptr, MS_REC | MS_SLAVE, nullptr) != 0 ||
        ::chdir(launch.scratch.c_str()) != 0)
        return false;
    if (launch.kind == PrivateView::Kind::mounted_copy)
        return ::mount("result", launch.folder.c_str(), nullptr, MS_BIND, nullptr) == 0;
    return ::mount("cinnabar", launch.folder.c_str(), "overlay", 0,
                   "userxattr,lowerdir=../..,upperdir=result,workdir=work") == 0;
}

std::vector<char*> pointers_to(std::vector<std::string>& words) {
    std::vector<char*> pointers(words.size() + 1);
    std::ranges::transform(words, pointers.begin(), [](std::string& word) { return word.data(); });
    return pointers;
}

// Returns the wait status, or nothing if the system refused the mount.
std::optional<int> launch_and_wait(Launch launch) {
    constexpr int kMountRefused = -1;
    const std::vector<char*> words = pointers_to(launch.command);
    const std::vector<char*> environment = pointers_to(launch.environment);
    int failures[2] = {};
    if (::pipe2(failures, O_CLOEXEC) != 0) throw_system_error("cannot create a pipe", errno);
    const pid_t child = ::fork();
    if (child == 0) {
        int failure = kMountRefused;
        if (launch.kind == PrivateView::Kind::copy || mount_view(launch)) {
            ::prctl(PR_SET_PDEATHSIG, SIGKILL);
            std::signal(SIGXFSZ, SIG_DFL);
            if (launch.output_to_stderr) ::dup2(STDERR_FILENO, STDOUT_FILENO);
            // The inherited working directory may be below the mount.
            if (::chdir(launch.working_directory.c_str()) == 0)
                ::execvpe(words[0], words.data(), environment.data());
            failure = errno;
        }
        ::_exit(::write(failures[1], &failure, sizeof failure) < 0 ? 126 : 127);
    }
    int failure = child < 0 ? errno : 0, status = 0;
    ::close(failures[1]);
    while (child > 0 && ::waitpid(child, &status, 0) < 0) {
        if (errno != EINTR) throw_system_error("cannot wait for the command", errno);
        if (Interruption::has_come()) ::kill(child, SIGTERM);
    }
    [[maybe_unused]] const ssize_t none_on_success = ::read(failures[0], &failure, sizeof failure);
    ::close(failures[0]);
    if (failure == kMountRefused) return {};
    if (failure != 0) throw_system_error("cannot run '" + launch.command[0] + "'", failure);
    return status;
}

std::vector<std::string> environment_with(const fs::path& view, const fs::path& working_directory) {
    std::vector<std::string> environment{"CINNABAR_VIEW=" + view.string()};
    if (working_directory != fs::current_path())
        environment.push_back("PWD=" + working_directory.string());
    const size_t replaced = environment.size();
    for (char** entry = environ; *entry != nullptr; ++entry) {
        const std::string_view setting = *entry;
        if (!setting.starts_with("CINNABAR_VIEW=") &&
            !(replaced > 1 && setting.starts_with("PWD=")))
            environment.emplace_back(setting);
    }
    return environment;
}

}  // namespace

const char* name_of(PrivateView::Kind kind) {
    using Kind = PrivateView::Kind;
    return kind == Kind::overlay ? "overlay" : kind == Kind::copy ? "copy" : "mounted_copy";
}

PrivateView::PrivateView(fs::path folder)
    : folder_(std::move(folder)), scratch_(folder_ / TransactionalFiles::kStagingName / "view") {
    remove_tree(scratch_);
}

PrivateView::~PrivateView() {
    try {
        remove_tree(scratch_);
    } catch (const Error& error) {
        say("the private view '" + scratch_.string() + "' was not removed: " + error.message);
    }
}

// A whiteout, which is a character device 0:0, hides the staging directory from the command.
bool PrivateView::make_overlay() const {
    fs::create_directories(scratch_ / "work");
    fs::create_directory(result());
    if (::mknod((result() / TransactionalFiles::kStagingName).c_str(), S_IFCHR, 0) != 0)
        return false;
    copy_attributes(status_of_link(folder_), result());
    return true;
}

void PrivateView::make_copy() const {
    remove_tree(scratch_);
    fs::create_directory(scratch_);
    copy_tree(folder_, result(), scratch_.parent_path(), status_of_link(folder_).st_dev);
}

// Without a mount, a path to the folder leads to the real one. This catches the usual cases.
void PrivateView::check_that_copy_is_reached(const std::vector<std::string>& command) const {
    const std::string advice =
        "this system allows no private mount, so the command must reach the folder by relative "
        "paths from within it, or by $CINNABAR_VIEW";
    const bool starts_inside = is_within(fs::current_path(), folder_);
    for (const std::string& word : command) {
        std::error_code no_path;
        const fs::path value = word.substr(word.find('=') + 1);
        const bool leads_there =
            (value.is_absolute() || !starts_inside) &&
            is_within(fs::weakly_canonical(fs::current_path() / value, no_path), folder_);
        if (leads_there || (word + '/').find(folder_.string() + '/') != std::string::npos)
            throw Error{Errc::invalid_argument,
                        std::string("'").append(word).append("' names the folder, but ") + advice,
                        std::nullopt, std::nullopt};
    }
    say(advice);
}

int PrivateView::run(const std::vector<std::string>& command, Kind first, bool output_to_stderr) {
    const auto attempt = [&](Kind kind) {
        kind_ = kind;
        const fs::path view = kind == Kind::copy ? result() : folder_;
        fs::path start = fs::current_path();
        if (kind == Kind::copy && is_within(start, folder_))
            start = (view / start.lexically_relative(folder_)).lexically_normal();
        return launch_and_wait({kind, folder_, scratch_, start, command,
                                environment_with(view, start), output_to_stderr});
    };
    if (first == Kind::overlay && make_overlay())
        if (const auto status = attempt(Kind::overlay)) return *status;
    make_copy();
    if (const auto status = attempt(Kind::mounted_copy)) return *status;
    check_that_copy_is_reached(command);
    return attempt(Kind::copy).value();
}

}  // namespace cinnabar::tool

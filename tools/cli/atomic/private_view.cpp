#include "atomic/private_view.hpp"

#include <dirent.h>
#include <fcntl.h>
#include <sched.h>
#include <sys/mount.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <sys/xattr.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <csignal>
#include <cstring>
#include <memory>
#include <optional>
#include <random>
#include <thread>

#include "atomic/leftovers.hpp"
#include "atomic/mount_aliases.hpp"
#include "atomic/view_choice.hpp"
#include "atomic/view_limits.hpp"
#include "base/escape.hpp"
#include "cinnabar/files.hpp"
#include "os/interruption.hpp"

namespace cinnabar::tool {

namespace fs = std::filesystem;

namespace {

[[noreturn]] void throw_system_error(const std::string& what, int number) {
    throw Error{number == ENOENT ? Errc::not_found : Errc::io, what + ": " + std::strerror(number),
                std::nullopt, std::nullopt};
}

constexpr std::string_view kRunPrefix = "run-";

std::string random_run_name() {
    std::random_device random;
    return std::string(kRunPrefix) + std::to_string(uint64_t{random()} << 32 | random());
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

// Everything that the child needs is made before fork(), because the parent has threads.
struct Launch {
    PrivateView::Kind kind;
    std::string folder, scratch, working_directory;
    std::vector<std::string> command, environment;
    bool output_to_stderr, is_trusted;
    MountAliases aliases = kind == PrivateView::Kind::copy ? MountAliases() : aliases_of(folder);
    bool is_privileged = may_mount();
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
    if (::unshare(launch.is_privileged ? CLONE_NEWNS : CLONE_NEWUSER | CLONE_NEWNS) != 0)
        return false;
    if (!launch.is_privileged && !(write_setting("/proc/self/setgroups", "deny") &&
                                   write_setting("/proc/self/uid_map", launch.user_map) &&
                                   write_setting("/proc/self/gid_map", launch.group_map)))
        return false;
    if (::mount(nullptr, "/", nullptr, MS_REC | MS_SLAVE, nullptr) != 0 ||
        ::chdir(launch.scratch.c_str()) != 0)
        return false;
    if (launch.kind == PrivateView::Kind::mounted_copy)
        return ::mount("result", launch.folder.c_str(), nullptr, MS_BIND, nullptr) == 0;
    return ::mount("cinnabar", launch.folder.c_str(), "overlay", 0,
                   launch.is_trusted
                       ? "redirect_dir=on,metacopy=off,index=off,"
                         "lowerdir=../../..,upperdir=result,workdir=work"
                       : "userxattr,lowerdir=../../..,upperdir=result,workdir=work") == 0;
}

bool cover_aliases(const Launch& launch) {
    return std::ranges::all_of(launch.aliases, [](const auto& alias) {
        return ::mount(alias.second.c_str(), alias.first.c_str(), nullptr, MS_BIND, nullptr) == 0;
    });
}

std::vector<char*> pointers_to(std::vector<std::string>& words) {
    std::vector<char*> pointers(words.size() + 1);
    std::ranges::transform(words, pointers.begin(), [](std::string& word) { return word.data(); });
    return pointers;
}

// Also reaps the orphans that end meanwhile.
int wait_for_command(pid_t child) {
    os::Interruption::forward_to(child);
    for (;;) {
        siginfo_t ended = {};
        if (::waitid(P_ALL, 0, &ended, WEXITED | WNOWAIT) != 0) {
            if (errno == EINTR) continue;
            os::Interruption::forward_to(0);
            throw_system_error("cannot wait for the command", errno);
        }
        if (ended.si_pid == child) os::Interruption::forward_to(0);
        int status = 0;
        ::waitpid(ended.si_pid, &status, 0);
        if (ended.si_pid == child) return status;
    }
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
        if (launch.kind == PrivateView::Kind::copy ||
            (mount_view(launch) && cover_aliases(launch))) {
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
    int failure = child < 0 ? errno : 0;
    ::close(failures[1]);
    // The exec closes the pipe. Before it, the inherited handler would swallow a forwarded signal.
    while (::read(failures[0], &failure, sizeof failure) < 0 && errno == EINTR) continue;
    ::close(failures[0]);
    const int status = child > 0 ? wait_for_command(child) : 0;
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

// Returns a time that separates the change times of files. The kernel takes those from its coarse
// clock, which lags by a few milliseconds.
std::chrono::system_clock::time_point mark_file_times() {
    const auto mark = std::chrono::system_clock::now();
    for (timespec coarse = {};
         std::chrono::seconds(coarse.tv_sec) + std::chrono::nanoseconds(coarse.tv_nsec) <=
         mark.time_since_epoch();
         ::clock_gettime(CLOCK_REALTIME_COARSE, &coarse))
        std::this_thread::sleep_for(std::chrono::microseconds(250));
    return mark;
}

}  // namespace

const char* name_of(PrivateView::Kind kind) {
    using Kind = PrivateView::Kind;
    return kind == Kind::overlay ? "overlay" : kind == Kind::copy ? "copy" : "mounted_copy";
}

PrivateView::PrivateView(fs::path folder, Say say)
    : say_(std::move(say)),
      folder_(std::move(folder)),
      scratch_(folder_ / TransactionalFiles::kStagingName / "view" / random_run_name()),
      copy_(folder_, result()) {
    require_no_mounts(scratch_.parent_path());
    remove_tree(scratch_.parent_path());
}

PrivateView::~PrivateView() {
    try {
        require_no_mounts(scratch_.parent_path());
        remove_tree(scratch_.parent_path());
    } catch (const Error& error) {
        say("the private view '" + scratch_.string() + "' was not removed: " + error.message);
    }
}

// A whiteout, which is a character device 0:0, hides the staging directory from the command.
bool PrivateView::make_overlay() {
    fs::create_directories(scratch_ / "work");
    fs::create_directory(result());
    if (::mknod((result() / TransactionalFiles::kStagingName).c_str(), S_IFCHR, 0) != 0)
        return false;
    copy_.copy_top();
    return true;
}

void PrivateView::make_copy() {
    remove_tree(scratch_);
    fs::create_directories(scratch_);
    copy_.copy_all(listing_);
    copied_at_ = mark_file_times();
}

void PrivateView::refuse_unmounted() const {
    throw_error(
        Errc::invalid_argument,
        "the command was not started, because " + why_unmounted_ +
            ", and without one the command could change the real folder; if it reaches "
            "the folder only by relative paths or by $CINNABAR_VIEW, use --allow-unmounted");
}

// Without a mount, a path to the folder leads to the real one. This catches the usual cases.
void PrivateView::check_that_copy_is_reached(const std::vector<std::string>& command) const {
    const std::string advice = why_unmounted_ +
                               ", so the command must reach the folder by relative "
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
    for (const std::string& link : copy_.symbolic_links()) require_same_target(*this, link);
    say(advice);
}

void PrivateView::check_that_copy_was_not_left() const {
    for (const fs::path& above : {scratch_, scratch_.parent_path()})
        for (const fs::path& entry : fs::directory_iterator(above))
            if (entry != result() && !entry.filename().native().starts_with(kRunPrefix))
                refuse_entry(entry.lexically_relative(result()),
                             "was written beside the private copy, and not beside the folder: "
                             "name files outside the folder by absolute paths");
}

int PrivateView::run(const std::vector<std::string>& command, const RunOptions& options) {
    require_no_mounts(folder_);
    const os::LeftoverProcesses leftovers;
    require_orphans(leftovers, say_);
    // In the other order, an entry that appears in between would be neither listed nor new.
    started_at_ = mark_file_times();
    listing_ = FolderListing(folder_);
    if (const int status = run_in_first_view(command, options); status != 0) return status;
    wait_for(leftovers);
    require_no_mounts(folder_);
    if (kind_ == Kind::copy) check_that_copy_was_not_left();
    return 0;
}

int PrivateView::run_in_first_view(const std::vector<std::string>& command,
                                   const RunOptions& options) {
    const auto attempt = [&](Kind kind) {
        kind_ = kind;
        const fs::path view = kind == Kind::copy ? result() : folder_;
        fs::path start = fs::current_path();
        if (kind == Kind::copy && is_within(start, folder_))
            start = (view / start.lexically_relative(folder_)).lexically_normal();
        return launch_and_wait({kind, folder_, scratch_, start, command,
                                environment_with(view, start), options.output_to_stderr,
                                is_trusted_});
    };
    fs::create_directories(scratch_);
    is_trusted_ = may_mount() && ::setxattr(scratch_.c_str(), "trusted.cinnabar", "", 0, 0) == 0;
    const FolderSurvey survey = survey_folder(folder_, is_trusted_);
    if (!survey.locked.empty())
        say("warning: another process has a lock on " + some_of(survey.locked) +
            ", which the command will not see");
    Kind first =
        options.first.value_or(survey.is_better_copied ? Kind::mounted_copy : Kind::overlay);
    if (!survey.unmapped.empty()) {
        first = Kind::copy;
        why_unmounted_ = "a private mount by this user would hide the owner or group of " +
                         in_quotes(survey.unmapped);
        if (!options.allows_unmounted) refuse_unmounted();
    }
    if (first == Kind::overlay && make_overlay())
        if (const auto status = attempt(Kind::overlay)) return *status;
    make_copy();
    if (first != Kind::copy)
        if (const auto status = attempt(Kind::mounted_copy)) return *status;
    if (!options.allows_unmounted) refuse_unmounted();
    check_that_copy_is_reached(command);
    return attempt(Kind::copy).value();
}

}  // namespace cinnabar::tool

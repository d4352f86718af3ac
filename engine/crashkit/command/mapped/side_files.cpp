#include "crashkit/command/mapped/side_files.hpp"

#include <sys/stat.h>
#include <unistd.h>

#include <filesystem>
#include <set>

#include "crashkit/mapped/record/file_before.hpp"
#include "os/file.hpp"

namespace cinnabar::crash::command {

namespace {

constexpr size_t kSideFilesNamed = 3;

bool is_open_as(int descriptor, const struct stat& file) {
    return os::is_same_file(os::File(descriptor, {}).status(), file);
}

}  // namespace

std::optional<Remark> remark_on(const std::set<std::string>& paths, const char* rule) {
    std::string names;
    size_t count = 0;
    for (const std::string& path : paths)
        if (++count <= kSideFilesNamed) names += (count == 1 ? "'" : ", '") + path + "'";
    if (count == 0) return std::nullopt;
    if (count > kSideFilesNamed)
        names += " and " + std::to_string(count - kSideFilesNamed) + " more";
    return Remark{rule, names, 1};
}

SideFiles::SideFiles(const std::string& file) {
    const std::filesystem::path path = without_links(file);
    std::error_code ignored;
    directory_ = std::filesystem::is_directory(path, ignored) ? path : path.parent_path();
    before_ = list();
}

std::map<std::string, SideFiles::Version> SideFiles::list() const {
    std::map<std::string, Version> files;
    std::error_code error;
    for (std::filesystem::directory_iterator at(directory_, error), end; !error && at != end;
         at.increment(error)) {
        struct stat file = {};
        if (::lstat(at->path().c_str(), &file) != 0 || !S_ISREG(file.st_mode)) continue;
        if (is_open_as(STDOUT_FILENO, file) || is_open_as(STDERR_FILENO, file)) continue;
        if (at->path().filename().native().starts_with("violation-")) continue;  // from --page
        files[at->path()] = {file.st_ino, file.st_size, file.st_mtim.tv_sec, file.st_mtim.tv_nsec};
    }
    return files;
}

std::optional<Remark> SideFiles::remark(const std::string& mapped) const {
    std::set<std::string> changed;
    for (const auto& [path, version] : list()) {
        const auto before = before_.find(path);
        if (path != mapped && (before == before_.end() || before->second != version))
            changed.insert(path);
    }
    return remark_on(
        changed,
        "other files changed during the run and are not crash-tested (--dir tests whole "
        "directories)");
}

std::optional<Remark> untested_mapped_files(const NoteList& notes) {
    const std::string tested = notes.last(Note::Kind::path);
    std::set<std::string> others;
    for (const std::string& path : notes.all(Note::Kind::mapped_file))
        if (const auto status = os::status_of(path);
            status && !os::is_same_file(status, os::status_of(tested)))
            others.insert(path);
    return remark_on(others,
                     "limit: a second mapped file was not tested, and needs a run of its own");
}

}  // namespace cinnabar::crash::command

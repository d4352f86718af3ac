#include "crashkit/directory/record/links.hpp"

#include <fcntl.h>

#include <filesystem>

#include "crashkit/trace/paths.hpp"

namespace cinnabar::crash::directory {

namespace {

bool changes_files(const FileCall& call) {
    if (call.status && !S_ISREG(call.status->st_mode) && !S_ISDIR(call.status->st_mode) &&
        call.verb != Verb::remove && call.verb != Verb::rename)
        return false;
    switch (call.verb) {
        case Verb::open: return (call.flags & (O_ACCMODE | O_CREAT | O_TRUNC)) != O_RDONLY;
        case Verb::create: return !call.status;
        case Verb::truncate:
        case Verb::link:
        case Verb::rename:
        case Verb::remove:
        case Verb::attributes: return true;
        default: return false;  // It needs a descriptor that was opened for writing.
    }
}

}  // namespace

std::optional<std::string> absolute_target(const std::string& root, const std::string& path,
                                           const std::string& target) {
    bool has_left = target.starts_with('/');
    std::string done = has_left ? "" : joined(root, parent_of(path));
    for (const std::filesystem::path& name : std::filesystem::path(target).relative_path()) {
        if (name.empty() || name == ".") continue;
        if (name == "..")
            done = parent_of(done);
        else
            done.append("/").append(name.native());
        if (relative_to(root, done)) continue;
        has_left = true;
        std::error_code error;
        const auto resolved = std::filesystem::canonical(done, error);
        if (!error) done = resolved == "/" ? "" : resolved.native();
    }
    if (!has_left) return std::nullopt;
    return done.empty() ? "/" : done;
}

void note_if_outward(const std::string& root, const std::string& path, const std::string& target,
                     std::set<std::string>& outward) {
    const auto absolute = absolute_target(root, path, target);
    if (absolute && !relative_to(root, *absolute) && !relative_to(*absolute, root) &&
        !target.starts_with("/dev/std") && !target.starts_with("/proc/"))
        outward.insert(*absolute);
}

std::optional<std::string> changed_below(const FileCall& call, const std::string& top) {
    if (!changes_files(call)) return std::nullopt;
    if (relative_to(top, call.path)) return call.path;
    if (call.verb == FileCall::Verb::rename && relative_to(top, call.source)) return call.source;
    return std::nullopt;
}

std::optional<std::string> escape_of(const FileCall& call, const std::set<std::string>& outward) {
    if (call.escapes_to && changes_files(call)) return call.escapes_to;
    for (const std::string& target : outward)
        if (auto changed = changed_below(call, target)) return changed;
    return std::nullopt;
}

}  // namespace cinnabar::crash::directory

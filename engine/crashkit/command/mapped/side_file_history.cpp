#include "crashkit/command/mapped/side_file_history.hpp"

#include <algorithm>
#include <cstdio>

#include "crashkit/trace/paths.hpp"
#include "os/file.hpp"
#include "os/sandbox.hpp"

namespace cinnabar::crash::command {

namespace {

// It is hidden, because the command may read all files of the directory.
std::string kept_name_of(const std::string& path) {
    return parent_of(path) + "/." + last_name_of(path) + ".cinnabar-kept";
}

void apply_change(const Observation& change, std::optional<std::string>& content) {
    if (change.kind == Observation::Kind::remove) return content.reset();
    if (!content) content.emplace();
    if (change.kind == Observation::Kind::resize || change.number > content->size())
        content->resize(change.number);
    content->replace(change.number, change.bytes.size(), change.bytes);
}

}  // namespace

bool SideFileHistory::File::has(Observation::Kind kind) const {
    return std::ranges::count(changes, kind, &Observation::kind) != 0;
}

SideFileHistory::SideFileHistory(const std::vector<Observation>& observations) {
    for (Observation change : observations) {
        const bool is_special = change.kind == Observation::Kind::special;
        if (is_special && change.date != 0) unfollowed_.insert(change.path);
        if (is_special || change.path.empty()) continue;
        std::vector<Observation>& changes = files_[change.path].changes;
        if (!changes.empty()) change.date = std::max(change.date, changes.back().date);
        changes.push_back(std::move(change));
    }
    std::erase_if(files_, [](const auto& file) { return file.second.changes.back().date == 0; });
}

SideFileHistory::~SideFileHistory() {
    for (auto& [path, file] : files_) put_back(path, file);
    for (; !created_folders_.empty(); created_folders_.pop_back())
        ::rmdir(created_folders_.back().c_str());
}

// A command that has found a directory missing may have wanted any file in it.
// One that lists a directory sees the files that appear or disappear there.
Result<void> SideFileHistory::keep_only(const UsedPaths& used) {
    const std::set<std::string>& paths = used.looked_at;
    std::erase_if(unfollowed_, [&](const std::string& path) {
        return !paths.contains(path) && !paths.contains(parent_of(path) + "/");
    });
    for (const std::string& path : used.changed)
        if (files_.erase(path) != 0) unfollowed_.insert(path);
    std::erase_if(files_, [&](const auto& entry) {
        const auto& [path, file] = entry;
        bool is_wanted = paths.contains(path);
        if (file.has(Observation::Kind::lose)) return !is_wanted;
        std::string folder = parent_of(path);
        for (; !folder.empty() && !os::status_of(folder); folder = parent_of(folder))
            is_wanted |= paths.contains(folder);
        is_wanted |= paths.contains(folder + "/") &&
                     (file.has(Observation::Kind::remove) || !os::status_of(path));
        return !is_wanted;
    });
    for (const auto& [path, file] : files_)
        if (file.has(Observation::Kind::lose))
            return fail(
                Errc::invalid_argument,
                "the recovery command reads '" + path +
                    "', whose earlier content is not known, because the workload "
                    "maps it or writes more than 4 MiB; print the acknowledgements instead, or "
                    "use --printed-only if its final content will do");
    return {};
}

std::set<uint64_t> SideFileHistory::dates() const {
    std::set<uint64_t> all;
    for (const auto& [path, file] : files_)
        for (const Observation& change : file.changes) all.insert(change.date);
    return all;
}

Result<void> SideFileHistory::show(uint64_t date) {
    for (auto& [path, file] : files_) {
        const auto count = static_cast<size_t>(
            std::ranges::upper_bound(file.changes, date, {}, &Observation::date) -
            file.changes.begin());
        if (count == file.applied) continue;
        // The first changes state the whole content.
        if (count < file.applied) file.applied = 0;
        for (; file.applied < count; ++file.applied) {
            const Observation& change = file.changes[file.applied];
            apply_change(change, file.content);
            if (change.kind == Observation::Kind::resize) file.attributes = &change;
        }
        if (count == file.changes.size())
            put_back(path, file);
        else if (auto replaced = replace(path, file); !replaced)
            return replaced;
    }
    return {};
}

Result<void> SideFileHistory::replace(const std::string& path, File& file) {
    if (!file.is_replaced) {
        const std::string kept = kept_name_of(path);
        if (os::status_of(kept))
            return fail(Errc::io, "a run that was killed has left '" + kept +
                                      "': remove it, or give it its old name back");
        if (std::rename(path.c_str(), kept.c_str()) != 0 && errno != ENOENT)
            return os::failed_to("rename", path);
        file.is_replaced = true;
    }
    ::unlink(path.c_str());
    if (!file.content) return {};
    create_folder(parent_of(path));
    // The file may have become a script later, and the command may run as another user.
    const auto copy = os::File::open(path, O_WRONLY | O_CREAT | O_EXCL);
    if (!copy) return fail(copy.error());
    const Observation* const like = file.attributes;
    ::fchmod(copy->descriptor(), S_IRWXU | (like != nullptr ? like->mode : 0));
    if (like != nullptr)
        os::change_owner(copy->descriptor(), like->owner, like->group, os::Need::essential);
    return copy->write(0, std::as_bytes(std::span(*file.content)));
}

void SideFileHistory::put_back(const std::string& path, File& file) {
    if (std::exchange(file.is_replaced, false) &&
        std::rename(kept_name_of(path).c_str(), path.c_str()) != 0)
        ::unlink(path.c_str());
}

void SideFileHistory::create_folder(const std::string& path) {
    if (path.empty() || os::status_of(path)) return;
    create_folder(parent_of(path));
    if (::mkdir(path.c_str(), ACCESSPERMS) == 0) created_folders_.push_back(path);
}

}  // namespace cinnabar::crash::command

#include "atomic/view_limits.hpp"

#include <mntent.h>
#include <unistd.h>

#include <algorithm>
#include <cstdio>
#include <memory>

#include "base/escape.hpp"
#include "cinnabar/files.hpp"

namespace cinnabar::tool {

namespace fs = std::filesystem;

namespace {

fs::path resolved(fs::path path) {
    std::error_code error;
    // weakly_canonical does not follow a link whose target is missing.
    for (int links = 0; links < 40 && fs::is_symlink(path, error); ++links)
        path = path.parent_path() / fs::read_symlink(path);
    return (fs::weakly_canonical(path, error) / "").lexically_normal();
}

bool file_contains(const os::OpenFile& file, const std::string& text) {
    constexpr uint64_t kPieceBytes = 1 << 20;
    for (const auto& [begin, end] : services::data_ranges_of(file))
        for (uint64_t at = begin; at < end; at += kPieceBytes)
            if (file.read(at, std::min(end - at, kPieceBytes + text.size())).find(text) !=
                std::string::npos)
                return true;
    return false;
}

}  // namespace

bool is_within(const fs::path& path, const fs::path& folder) {
    return std::mismatch(folder.begin(), folder.end(), path.begin(), path.end()).first ==
           folder.end();
}

void refuse_entry(const std::string& path, const std::string& why) {
    throw_error(Errc::invalid_argument, "nothing was committed, because '" + path + "' " + why);
}

std::string some_of(const std::vector<std::string>& paths) {
    constexpr size_t kShownMax = 10;
    std::string text;
    for (size_t index = 0; index < std::min(paths.size(), kShownMax); ++index)
        text += (index == 0 ? "" : ", ") + in_quotes(paths[index]);
    if (paths.size() > kShownMax)
        text += " and " + std::to_string(paths.size() - kShownMax) + " more";
    return text;
}

// The table also lists mounts that a later one hides.
void require_no_mounts(const fs::path& folder) {
    const std::unique_ptr<FILE, int (*)(FILE*)> table(::setmntent("/proc/self/mounts", "re"),
                                                      ::endmntent);
    if (!table) os::throw_errno("read", "/proc/self/mounts");
    while (const mntent* const mount = ::getmntent(table.get())) {
        if (mount->mnt_dir == folder || !is_within(mount->mnt_dir, folder)) continue;
        const auto found = examine(mount->mnt_dir);
        if (found &&
            ((found->stx_attributes | ~found->stx_attributes_mask) & STATX_ATTR_MOUNT_ROOT) != 0)
            refuse_entry(mount->mnt_dir,
                         "is a mount point, which a private view cannot show: unmount it, or name "
                         "a folder without it");
    }
    if (std::ferror(table.get()) != 0) os::throw_errno("read", "/proc/self/mounts");
}

void require_same_target(const PrivateView& view, const std::string& link) {
    fs::path expected = resolved(view.folder() / link);
    if (is_within(expected, view.folder()))
        expected =
            (view.result() / expected.lexically_relative(view.folder()) / "").lexically_normal();
    if (resolved(view.result() / link) != expected)
        refuse_entry(link, "would lead to the wrong file, since " + view.why_unmounted() +
                               ": make links within the folder relative, and others absolute");
}

void ViewLimits::note_old(const std::string& path) {
    const auto old = examine(view_.folder() / path);
    if (!old) return;
    if (old->stx_nlink > 1 || (old->stx_attributes & STATX_ATTR_NODUMP) != 0) inexact_ = path;
    if (old->stx_nlink > 1)
        --linked_.try_emplace(id_of(*old), path, old->stx_nlink).first->second.second;
    if (!S_ISREG(old->stx_mode)) return;
    const auto file = caught([&] { return open_entry(view_.folder() / path); });
    // The command did not see the writer's locks, and a renamed file is committed as a copy.
    if (services::require_no_writer(file) == services::Writer::unknown) untested_.push_back(path);
    if (!file) return;
    if (services::bytes_reserved_after_end(*file) != 0) reserved_ = path;
    const services::DataRanges ranges = services::data_ranges_of(*file);
    if (!services::is_allocated(*file)) {
        for (const auto& [begin, end] : ranges)
            if (end < old->stx_size) holes_.insert(end);
    } else if (old->stx_size != 0 && ranges != services::DataRanges{{0, old->stx_size}}) {
        preallocated_ = path;
    }
}

void ViewLimits::check_attributes(const std::string& path) const {
    if (view_.kind() != PrivateView::Kind::overlay) return;
    const auto attributes = caught([&] { return services::attributes_at(view_.folder() / path); });
    if (!attributes && attributes.error().code != Errc::not_found &&
        attributes.error().code != Errc::permission)
        throw Error(attributes.error());
    for (const auto& [name, value] : attributes.value_or(services::Attributes()))
        if (name.starts_with(view_.overlay_prefix()))
            refuse_entry(path.empty() ? "." : path, "has the attribute " + in_quotes(name) +
                                                        ", which an overlay hides: use --copy");
}

// The command may have changed the file before it removed one of its names.
void ViewLimits::check_old() const {
    for (const auto& [id, names] : linked_)
        if (names.second != 0 && view_.kind() == PrivateView::Kind::overlay)
            refuse_entry(names.first, "has hard links that an overlay does not keep: use --copy");
    if (!untested_.empty())
        view_.say("warning: this user cannot tell whether a process has " + some_of(untested_) +
                  " open for writing; its later writes would be lost");
}

void ViewLimits::check_new(const std::string& path, const struct statx& now) const {
    if (view_.kind() == PrivateView::Kind::copy) check_path_of_view(path, now);
    if (view_.kind() == PrivateView::Kind::overlay) return check_copied_up(path, now);
    const FolderCopy::Origin* const origin = view_.origin_of(now);
    if (origin != nullptr && !origin->flaw.empty())
        refuse_entry(path, "was changed, but this user " + origin->flaw +
                               "; run the command as its owner or as root");
    if (origin != nullptr && origin->links_outside != 0)
        refuse_entry(origin->path,
                     "has hard links outside the folder, from which it would be separated: name a "
                     "folder that has them all, or replace it by a copy first");
}

// An overlay does not say which old file a new one was copied from.
void ViewLimits::check_copied_up(const std::string& path, const struct statx& now) const {
    if (S_ISDIR(now.stx_mode)) return;
    if (!inexact_.empty())
        refuse_entry(inexact_, "has hard links or flags that an overlay does not keep: use --copy");
    if (!preallocated_.empty() && S_ISREG(now.stx_mode) && now.stx_blocks * 512 < now.stx_size)
        refuse_entry(preallocated_,
                     "has preallocated space that an overlay does not keep: use --copy");
    if (!reserved_.empty() && S_ISREG(now.stx_mode))
        refuse_entry(reserved_, "has preallocated space that an overlay does not keep: use --copy");
    if (holes_.empty() || !S_ISREG(now.stx_mode)) return;
    const os::OpenFile file = open_entry(view_.result() / path);
    for (const auto& [begin, end] : services::data_ranges_of(file))
        for (auto hole = holes_.lower_bound(begin); hole != holes_.end() && *hole < end; ++hole)
            for (uint64_t at = *hole; at < std::min(end, *hole + (1 << 20)); at += 4096)
                if (file.read(at, 4096).find_first_not_of('\0') == std::string::npos)
                    refuse_entry(path,
                                 "may have had holes that the overlay has filled: use --copy");
}

void ViewLimits::check_path_of_view(const std::string& path, const struct statx& now) const {
    const fs::path entry = view_.result() / path;
    const std::string name = view_.result().parent_path().filename();
    std::string text = path;
    if (S_ISLNK(now.stx_mode)) {
        const fs::path target = fs::read_symlink(entry);
        text += target;
        // A relative path to a file outside was computed from the view's place.
        if (std::error_code error; target.is_relative() && fs::exists(entry, error) &&
                                   !is_within((entry / ".." / target).lexically_normal(),
                                              view_.folder() / TransactionalFiles::kStagingName))
            text += name;
    } else {
        text += services::metadata_of(open_entry(entry)).encode();
    }
    if (text.find(name) != std::string::npos ||
        (S_ISREG(now.stx_mode) && file_contains(open_entry(entry), name)))
        refuse_entry(
            path,
            "holds the path of the private view, which will not exist afterwards, and " +
                view_.why_unmounted() +
                ": make the command store relative paths, or run it where it can have a mount");
}

}  // namespace cinnabar::tool

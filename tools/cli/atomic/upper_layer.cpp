#include "atomic/upper_layer.hpp"

#include <algorithm>
#include <optional>

#include "atomic/view_limits.hpp"

namespace cinnabar::tool {

namespace {

// overlayfs marks a directory that was removed and made again as opaque. A renamed one has a
// redirect, which is its old path, or its old name if the parent is the same.
class UpperLayer {
  public:
    explicit UpperLayer(const PrivateView& view) : view_(view), prefix_(view.overlay_prefix()) {}

    std::set<std::string> flatten() {
        flatten_directory("", "", false);
        return std::move(opaque_);
    }

  private:
    using LowerPath = std::optional<std::string>;

    // overlayfs stores the command's own PREFIX.NAME as PREFIX.overlay.NAME.
    services::Attributes of_command(const services::Attributes& stored,
                                    const std::string& path) const {
        if (stored.contains(prefix_ + "protattr"))
            refuse_entry(path, "is immutable or append-only: run chattr outside cinnabar atomic");
        const std::string escaped = prefix_ + "overlay.";
        services::Attributes own;
        for (const auto& [name, value] : stored) {
            if (name.starts_with(escaped))
                own[prefix_ + name.substr(escaped.size())] = value;
            else if (!name.starts_with(prefix_))
                own[name] = value;
        }
        return own;
    }

    void flatten_directory(const std::string& path, const LowerPath& lower_parent, bool is_moved) {
        const os::OpenFile directory = open_entry(view_.result() / path);
        services::Metadata metadata = services::metadata_of(directory);
        const services::Attributes stored = metadata.attributes;
        LowerPath lower;
        if (stored.contains(prefix_ + "opaque")) {
            opaque_.insert(path);
        } else {
            const auto redirect = stored.find(prefix_ + "redirect");
            const bool is_renamed = redirect != stored.end();
            is_moved |= is_renamed;
            lower = find_lower(lower_parent, is_renamed ? redirect->second : os::last_name(path));
            if (is_renamed && !lower)
                throw_error(Errc::aborted, "the directory that the command renamed to '" + path +
                                               "' was moved outside the private view; nothing was "
                                               "committed: run the command again");
        }
        const std::vector<std::string> names = directory.names();
        for (const std::string& name : names)
            flatten_entry(os::child_path(path, name), lower, is_moved);
        if (is_moved && lower) {
            const os::OpenFile old = open_entry(view_.folder() / *lower);
            if ((services::metadata_of(old).flags & ~metadata.flags) != 0)
                refuse_entry(*lower, "has flags that an overlay does not keep: use --copy");
            std::vector<std::string> missing;
            std::ranges::set_difference(old.names(), names, std::back_inserter(missing));
            FolderCopy(view_.folder() / *lower, view_.result() / path).copy_exactly(missing);
            opaque_.insert(path);
        }
        metadata.attributes = of_command(stored, path);
        if (is_moved || metadata.attributes != stored)
            value_of(services::set_metadata(directory, metadata, path));
    }

    LowerPath find_lower(const LowerPath& parent, const std::string& name) const {
        if (!parent && !name.starts_with('/')) return {};
        std::string path = name.starts_with('/') ? name.substr(1) : os::child_path(*parent, name);
        const auto found = examine(view_.folder() / path);
        return found && S_ISDIR(found->stx_mode) ? LowerPath(std::move(path)) : std::nullopt;
    }

    void flatten_entry(const std::string& path, const LowerPath& lower_parent, bool is_moved) {
        const std::filesystem::path entry = view_.result() / path;
        const struct statx status = examine(entry).value();
        if (S_ISDIR(status.stx_mode)) return flatten_directory(path, lower_parent, is_moved);
        if (status.stx_nlink > 1 && !linked_.insert(id_of(status)).second) return;
        if (S_ISLNK(status.stx_mode))
            services::set_attributes_at(entry, of_command(services::attributes_at(entry), path));
        if (!S_ISREG(status.stx_mode)) return;
        const os::OpenFile file = open_entry(entry);
        services::Metadata metadata = services::metadata_of(file);
        if (auto own = of_command(metadata.attributes, path); own != metadata.attributes) {
            metadata.attributes = std::move(own);
            value_of(services::set_metadata(file, metadata, path));
        }
    }

    const PrivateView& view_;
    const std::string prefix_;
    std::set<std::string> opaque_;
    std::set<FileId> linked_;  // The files with several names that are done.
};

}  // namespace

std::set<std::string> flatten_upper_layer(const PrivateView& view) {
    return UpperLayer(view).flatten();
}

}  // namespace cinnabar::tool

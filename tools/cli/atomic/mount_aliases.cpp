#include "atomic/mount_aliases.hpp"

#include <fstream>
#include <sstream>
#include <vector>

#include "atomic/view_limits.hpp"

namespace cinnabar::tool {

namespace fs = std::filesystem;

namespace {

struct Mount {
    std::string device;
    fs::path root;  // What it shows, as a path within its file system.
    fs::path point;
};

// The kernel writes white space and the backslash as a backslash and three octal digits.
std::string unescape_mount_path(const std::string& field) {
    constexpr size_t kDigits = 3;
    constexpr int kOctal = 8;
    std::string path;
    for (size_t at = 0; at < field.size(); ++at) {
        if (field[at] == '\\') {
            path += static_cast<char>(std::stoi(field.substr(at + 1, kDigits), nullptr, kOctal));
            at += kDigits;
        } else {
            path += field[at];
        }
    }
    return path;
}

// A line begins with "ID PARENT_ID MAJOR:MINOR ROOT MOUNT_POINT".
std::vector<Mount> read_mounts() {
    constexpr const char* kTable = "/proc/self/mountinfo";
    std::ifstream table(kTable);
    std::vector<Mount> mounts;
    for (std::string line; std::getline(table, line);) {
        std::string id, parent_id, device, root, point;
        std::istringstream(line) >> id >> parent_id >> device >> root >> point;
        mounts.push_back({device, unescape_mount_path(root), unescape_mount_path(point)});
    }
    if (!table.eof()) os::throw_errno("read", kTable);
    return mounts;
}

// `path` is within `from`. Returns the same place within `to`.
fs::path rebased(const fs::path& path, const fs::path& from, const fs::path& to) {
    return path == from ? to : to / path.lexically_relative(from);
}

}  // namespace

// The table also lists mounts that a later one hides, so each candidate is compared by its inode.
MountAliases aliases_of(const fs::path& folder) {
    MountAliases aliases;
    const auto add = [&](const fs::path& alias, const fs::path& shown) {
        std::error_code unreachable;
        if (!is_within(alias, folder) && fs::equivalent(alias, shown, unreachable))
            aliases[alias] = shown;
    };
    const std::vector<Mount> mounts = read_mounts();
    for (const Mount& own : mounts) {
        if (!is_within(folder, own.point)) continue;
        const fs::path stored = rebased(folder, own.point, own.root);
        for (const Mount& other : mounts) {
            if (other.device != own.device) continue;
            if (is_within(stored, other.root))
                add(rebased(stored, other.root, other.point), folder);
            else if (is_within(other.root, stored))
                add(other.point, rebased(other.root, stored, folder));
        }
    }
    return aliases;
}

}  // namespace cinnabar::tool

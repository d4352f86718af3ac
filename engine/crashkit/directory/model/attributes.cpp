#include "crashkit/directory/model/attributes.hpp"

#include <linux/limits.h>
#include <sys/xattr.h>

#include <array>
#include <cerrno>
#include <chrono>
#include <vector>

#include "os/sandbox.hpp"

namespace cinnabar::crash::directory {

namespace {

constexpr int64_t kNanosecondsPerSecond = 1'000'000'000;

// A descriptor's entry in /proc is a link that has to be followed.
std::vector<std::string> extended_names(const std::string& path, bool follows) {
    const auto list = follows ? ::listxattr : ::llistxattr;
    std::vector<std::string> names;
    if (list(path.c_str(), nullptr, 0) <= 0) return names;
    std::string all(XATTR_LIST_MAX, '\0');
    const ssize_t length = list(path.c_str(), all.data(), all.size());
    for (ssize_t at = 0; at < length; at += std::ssize(names.back()) + 1)
        names.emplace_back(all.c_str() + at);
    return names;
}

}  // namespace

int64_t modification_time(const struct stat& status) {
    return static_cast<int64_t>(static_cast<uint64_t>(status.st_mtim.tv_sec) *
                                    kNanosecondsPerSecond +
                                static_cast<uint64_t>(status.st_mtim.tv_nsec));
}

Attributes attributes_at(const std::string& path, const struct stat& status) {
    Attributes attributes{status.st_mode,
                          status.st_uid,
                          status.st_gid,
                          status.st_rdev,
                          modification_time(status),
                          {}};
    const bool follows = !S_ISLNK(status.st_mode);
    for (const std::string& name : extended_names(path, follows)) {
        const Unlocked readable(path, follows && name.starts_with("user.") ? S_IRUSR : 0);
        std::string value(XATTR_SIZE_MAX, '\0');
        const ssize_t length = (follows ? ::getxattr : ::lgetxattr)(path.c_str(), name.c_str(),
                                                                    value.data(), value.size());
        if (length >= 0) attributes.extended[name] = value.substr(0, static_cast<size_t>(length));
    }
    return attributes;
}

// A change of the owner clears the set-user-ID bit and capabilities, so it comes first. Extended
// attributes need the permission to write, so the mode comes after them.
void set_attributes(const std::string& path, const Attributes& attributes,
                    std::set<std::string>& refused) {
    const char* const file = path.c_str();
    const bool is_link = S_ISLNK(attributes.mode);
    const auto give_to = [&](uid_t user) {
        return os::change_owner_at(file, user, attributes.group, os::Need::essential) == 0;
    };
    if (!give_to(attributes.owner)) {
        const bool has_group = give_to(static_cast<uid_t>(-1));
        refused.insert(has_group ? "owners" : "owners and groups");
    }
    const std::vector<std::string> present = extended_names(path, false);
    if (!is_link && (!present.empty() || !attributes.extended.empty())) ::chmod(file, S_IRWXU);
    for (const std::string& name : present)
        if (!attributes.extended.contains(name)) ::lremovexattr(file, name.c_str());
    for (const auto& [name, value] : attributes.extended)
        if (::lsetxattr(file, name.c_str(), value.data(), value.size(), 0) != 0)
            refused.insert("extended attributes");
    if (!is_link && ::chmod(file, attributes.mode & ALLPERMS) != 0) refused.insert("permissions");
    const std::chrono::nanoseconds time(attributes.modified);
    const auto seconds = std::chrono::floor<std::chrono::seconds>(time);
    const std::array<timespec, 2> times{
        {{0, UTIME_OMIT}, {seconds.count(), (time - seconds).count()}}};
    if (::utimensat(AT_FDCWD, file, times.data(), AT_SYMLINK_NOFOLLOW) != 0)
        refused.insert("times");
}

}  // namespace cinnabar::crash::directory

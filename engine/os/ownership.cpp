#include "os/ownership.hpp"

#include <linux/limits.h>
#include <linux/posix_acl.h>
#include <linux/posix_acl_xattr.h>
#include <sys/xattr.h>

#include <cstring>
#include <functional>
#include <map>

#include "os/sandbox.hpp"

namespace cinnabar::os {

namespace {

constexpr const char* kAclAttribute = "system.posix_acl_access";
constexpr auto kUnnamed = static_cast<uint32_t>(ACL_UNDEFINED_ID);
constexpr int kUserShift = 6, kGroupShift = 3;

// The rights for each tag and id, in the order that the kernel requires.
using AclEntries = std::map<std::pair<uint16_t, uint32_t>, mode_t>;

// The format is little-endian, as all supported processors are.
AclEntries parse_acl(const std::string& acl) {
    AclEntries entries;
    posix_acl_xattr_entry entry = {};
    for (size_t at = sizeof(posix_acl_xattr_header); at + sizeof entry <= acl.size();
         at += sizeof entry) {
        std::memcpy(&entry, &acl[at], sizeof entry);
        entries[{entry.e_tag, entry.e_id}] = entry.e_perm;
    }
    return entries;
}

std::string format_acl(const AclEntries& entries) {
    const posix_acl_xattr_header header{POSIX_ACL_XATTR_VERSION};
    std::string acl(reinterpret_cast<const char*>(&header), sizeof header);
    for (const auto& [key, rights] : entries) {
        const posix_acl_xattr_entry entry{key.first, static_cast<uint16_t>(rights), key.second};
        acl.append(reinterpret_cast<const char*>(&entry), sizeof entry);
    }
    return acl;
}

bool set_acl(const File& file, const std::string& acl) {
    return ::fsetxattr(file.descriptor(), kAclAttribute, acl.data(), acl.size(), 0) == 0;
}

// The group bits of the mode are an upper limit if there is an ACL.
mode_t rights_of_group(const Ownership& ownership) {
    const mode_t bits = ownership.mode >> kGroupShift & S_IRWXO;
    return ownership.acl.empty() ? bits
                                 : bits & parse_acl(ownership.acl)[{ACL_GROUP_OBJ, kUnnamed}];
}

// The file's creator keeps the rights of an owner, and the creator's group gets none.
std::string substitute_for(const Ownership& wanted) {
    AclEntries entries;
    for (const auto& [key, rights] : parse_acl(wanted.acl))
        if (key.first == ACL_USER || key.first == ACL_GROUP)
            entries[key] = rights & wanted.mode >> kGroupShift;
    const mode_t of_user = wanted.mode >> kUserShift & S_IRWXO;
    entries[{ACL_USER, wanted.user}] = of_user;
    entries[{ACL_GROUP, wanted.group}] |= rights_of_group(wanted);
    mode_t mask = 0;
    for (const auto& [key, rights] : entries) mask |= rights;
    entries[{ACL_USER_OBJ, kUnnamed}] = of_user;
    entries[{ACL_GROUP_OBJ, kUnnamed}] = 0;
    entries[{ACL_MASK, kUnnamed}] = mask;
    entries[{ACL_OTHER, kUnnamed}] = wanted.mode & S_IRWXO;
    return format_acl(entries);
}

// Only root's substitute is decoded. On another user's file the same entries may be that user's own
// choice, which must neither lock the user out nor make root give files to a third one.
Ownership decode_substitute(const Ownership& found) {
    if (found.user != 0) return found;
    Ownership intended{0, 0, found.mode & ~mode_t{S_IRWXG}};
    for (const auto& [key, rights] : parse_acl(found.acl)) {
        if (key.first == ACL_USER) intended.user = key.second;
        if (key.first != ACL_GROUP) continue;
        intended.group = key.second;
        intended.mode |= rights << kGroupShift;
    }
    return substitute_for(intended) == found.acl ? intended : found;
}

// The kernel ignores an ACL whose mask is empty, so a private file costs no further call.
std::optional<Ownership> read_ownership(
    const std::optional<struct stat>& status,
    const std::function<ssize_t(const char*, void*, size_t)>& get_attribute) {
    if (!status) return {};
    Ownership found{status->st_uid, status->st_gid, status->st_mode & ALLPERMS};
    if ((found.mode & S_IRWXG) == 0) return found;
    std::string buffer(XATTR_SIZE_MAX, '\0');
    const ssize_t bytes = get_attribute(kAclAttribute, buffer.data(), buffer.size());
    if (bytes <= 0) return found;
    found.acl = buffer.substr(0, static_cast<size_t>(bytes));
    return decode_substitute(found);
}

}  // namespace

std::optional<Ownership> ownership_of(const File& file) {
    return read_ownership(file.status(), std::bind_front(::fgetxattr, file.descriptor()));
}

std::optional<Ownership> ownership_of(const std::filesystem::path& path) {
    return read_ownership(status_of(path), std::bind_front(::getxattr, path.c_str()));
}

void set_ownership(const File& file, const Ownership& wanted) {
    const auto status = file.status();
    if (!status) return;
    Ownership given = wanted;
    if (!S_ISDIR(status->st_mode)) given.mode &= DEFFILEMODE;
    const auto give = [&](uid_t user, Need need) {
        return change_owner(file.descriptor(), user, given.group, need) == 0;
    };
    bool has_group = give(given.user, Need::has_substitute);
    if (!has_group) {
        if ((is_hardened() || !given.acl.empty()) && set_acl(file, substitute_for(given))) return;
        has_group =
            give(given.user, Need::essential) || give(static_cast<uid_t>(-1), Need::essential);
    } else if (!given.acl.empty() && set_acl(file, given.acl)) {
        return;
    }
    mode_t of_group = rights_of_group(given);
    if (!has_group) of_group &= status->st_mode >> kGroupShift | given.mode;
    const mode_t mode = (given.mode & ~mode_t{S_IRWXG}) | of_group << kGroupShift;
    if (mode != (status->st_mode & ALLPERMS)) ::fchmod(file.descriptor(), mode);
}

// The group bits of a file with an ACL are its mask, which limits the users that it names too.
void restrict_to(const File& file, const Ownership& model) {
    const auto status = file.status();
    const auto found = ownership_of(file);
    if (!status || !found) return;
    const mode_t of_others = model.mode & S_IRWXO;
    const mode_t of_group =
        found->group == model.group ? model.mode & S_IRWXG : of_others << kGroupShift;
    const mode_t excess = found->mode & (S_IRWXG | S_IRWXO) & ~(of_group | of_others);
    if (excess != 0) ::fchmod(file.descriptor(), status->st_mode & ALLPERMS & ~excess);
}

}  // namespace cinnabar::os

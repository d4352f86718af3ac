// Gives a new file the owner, group and mode of another, also where a filter may kill for fchown.
//
// The substitute for fchown is an access control list (ACL) that gives the intended owner and group
// their rights. The status of such a file names its creator, and shows the ACL's mask as the rights
// of the group. So code that passes an ownership on asks ownership_of(), and never stat.
#pragma once

#include <optional>
#include <string>

#include "os/file.hpp"

namespace cinnabar::os {

struct Ownership {
    uid_t user = 0;
    gid_t group = 0;
    mode_t mode = 0;
    std::string acl = {};  // Any ACL but root's substitute. Its mask is the group bits of `mode`.
};

// Returns the intended ownership, or nothing if the file's status is unknown. It follows links.
std::optional<Ownership> ownership_of(const File& file);
std::optional<Ownership> ownership_of(const std::filesystem::path& path);

// It uses fchown where that is known to be harmless, or else the substitute. Where no ACL can be
// set, fchown is an essential call. If the system refuses that too, the file stays the caller's,
// and a group that is not the intended one gains only the rights of others. Only a folder keeps
// permissions beyond reading and writing.
void set_ownership(const File& file, const Ownership& wanted);

// Takes from the file's group and from other users the rights that `model` does not give them. If
// the system refuses that, as it does for another user's file, the mode stays.
void restrict_to(const File& file, const Ownership& model);

}  // namespace cinnabar::os

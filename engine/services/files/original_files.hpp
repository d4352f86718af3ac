// What one transaction has seen of the folder as it was before the transaction.
//
// Locks keep other transactions from changing any of it, but not other programs. Every use is
// therefore compared with the first sight, and so is everything at the vote. A difference throws
// `aborted`. One thread at a time.
#pragma once

#include <map>
#include <optional>
#include <string>
#include <vector>

#include "services/files/fingerprint.hpp"

namespace cinnabar::services {

class OriginalFiles {
  public:
    explicit OriginalFiles(const os::OpenFile& folder) : folder_(folder) {}

    // Call it once for a path, after its parent. Returns nothing if the path does not exist.
    std::optional<struct statx> look_up(const std::string& path);
    // The methods below take a path that was looked up and exists, or the empty path.
    std::string link_target(const std::string& path) const;
    const std::vector<std::string>& names(const std::string& path);
    os::OpenFile open(const std::string& path) const;
    // Checks that an open file is still the one that was looked up, with the same content.
    void verify(const std::string& path, const os::OpenFile& file) const;
    void verify_all() const;
    Fingerprint fingerprint(const std::string& path, uint64_t& budget_bytes) const;

    // A commit cannot be refused, so these throw now what it would run into.
    void require_access(const std::string& path, int rights) const;
    void require_owner(const std::string& path) const;
    void require_removable(const std::string& path) const;
    void require_movable_directory(const std::string& path) const;

  private:
    os::OpenFile directory(const std::string& path) const;
    void compare(const std::string& path, const std::optional<struct statx>& now) const;

    const os::OpenFile& folder_;
    std::map<std::string, std::optional<struct statx>> seen_;
    std::map<std::string, std::vector<std::string>> listed_;
};

}  // namespace cinnabar::services

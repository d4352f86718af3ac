// The ordinary files that the adapter replaces in a database's folder.
#include "rocksdb/plain_files.hpp"

#include <gtest/gtest.h>
#include <sys/xattr.h>

#include <array>
#include <tuple>

namespace cinnabar::rocks {
namespace {

// Root has replaced the file before, under a filter that kept it from changing the owner.
TEST(PlainFiles, AReplacedFileGoesToTheOwnerThatItsAclNames) {
    if (::geteuid() != 0) GTEST_SKIP() << "it needs root";
    std::string path = "/var/tmp/cinnabar-current.XXXXXX";
    const os::Descriptor file(::mkstemp(path.data()));
    // After the version come user::rw-, user:4711:rw-, group::---, group:4712:r--, mask::rw- and
    // other::---.
    const std::array<uint32_t, 13> acl = {2,       0x60001, ~0U,     0x60002, 4711, 0x4, ~0U,
                                          0x40008, 4712,    0x60010, ~0U,     0x20, ~0U};
    const bool has_acl =
        ::fsetxattr(file.get(), "system.posix_acl_access", &acl, sizeof acl, 0) == 0;
    replace_file(path, path, "new");
    const struct stat status = os::status_of(path).value();
    ::unlink(path.c_str());
    if (!has_acl) GTEST_SKIP() << "/var/tmp has no access control lists";
    EXPECT_EQ(std::tuple(status.st_uid, status.st_gid, status.st_mode & ALLPERMS),
              std::tuple(4711U, 4712U, 0640U));
}

}  // namespace
}  // namespace cinnabar::rocks

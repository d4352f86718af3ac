#include "atomic/folder_listing.hpp"

#include <dirent.h>
#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <memory>

#include "cinnabar/files.hpp"
#include "os/interruption.hpp"

namespace cinnabar::tool {

namespace {

// Maps each name to whether it may be a directory. Some file systems do not tell.
std::map<std::string, bool> entries_of(const os::OpenFile& directory) {
    const int copy =
        os::checked(::fcntl(directory.descriptor(), F_DUPFD_CLOEXEC, 0), "list", directory.path());
    const std::unique_ptr<DIR, int (*)(DIR*)> stream(::fdopendir(copy), ::closedir);
    if (!stream) {
        const os::OpenFile unused(copy, directory.path());
        os::throw_errno("list", directory.path());
    }
    std::map<std::string, bool> entries;
    for (;;) {
        errno = 0;
        const dirent* const entry = ::readdir(stream.get());
        if (entry == nullptr) break;
        entries[entry->d_name] = entry->d_type == DT_DIR || entry->d_type == DT_UNKNOWN;
    }
    if (errno != 0) os::throw_errno("list", directory.path());
    entries.erase(".");
    entries.erase("..");
    return entries;
}

}  // namespace

FolderListing::FolderListing(const std::filesystem::path& folder) {
    add(os::OpenFile::at_path(folder, O_RDONLY | O_DIRECTORY), "");
}

void FolderListing::add(const os::OpenFile& directory, const std::string& path) {
    if (os::Interruption::has_come())
        throw_error(Errc::io, "cannot list the folder: " + os::Interruption::text());
    Directory& listed = directories_[path];
    listed.inode = directory.status().value().stx_ino;
    for (const auto& [name, may_be_directory] : entries_of(directory)) {
        if (path.empty() && name == TransactionalFiles::kStagingName) continue;
        listed.names.push_back(name);
        if (!may_be_directory) continue;
        const std::string shown = os::child_path(directory.path(), name);
        const int opened = ::openat(directory.descriptor(), name.c_str(),
                                    O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
        if (opened < 0 && (errno == ENOTDIR || errno == ENOENT || errno == EACCES)) continue;
        add({os::checked(opened, "list", shown), shown}, os::child_path(path, name));
    }
}

const FolderListing::Directory* FolderListing::find_directory(const std::string& path) const {
    const auto found = directories_.find(path);
    return found == directories_.end() ? nullptr : &found->second;
}

bool FolderListing::contains(const std::string& path) const {
    const Directory* const parent = find_directory(os::parent_path(path));
    return parent != nullptr && std::ranges::binary_search(parent->names, os::last_name(path));
}

}  // namespace cinnabar::tool

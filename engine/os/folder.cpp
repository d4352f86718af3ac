#include "os/folder.hpp"

#include <dirent.h>
#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <memory>
#include <system_error>

#include "os/error.hpp"
#include "os/file.hpp"
#include "os/sync_owner.hpp"
#include "os/thread.hpp"

namespace cinnabar::os {

void throw_errno(std::string_view action, std::string_view path) {
    const int number = errno;
    // Callers of the participants know these errors as `io`.
    const bool is_io = number == EFBIG || number == ENOMEM || number == ENODEV ||
                       number == ENAMETOOLONG || number == ELOOP;
    throw_error(is_io ? Errc::io : code_of(number), "cannot " + std::string(action) + " " +
                                                        in_quotes(path) + ": " +
                                                        std::generic_category().message(number));
}

std::string child_path(const std::string& directory, std::string_view name) {
    return directory + (directory.empty() || name.empty() ? "" : "/") + std::string(name);
}

std::string parent_path(const std::string& path) {
    const size_t slash = path.rfind('/');
    return slash == std::string::npos ? "" : path.substr(0, slash);
}

std::string last_name(const std::string& path) {
    return path.substr(path.rfind('/') + 1);
}

OpenFile OpenFile::at_path(const std::string& path, int flags) {
    return {checked(Descriptor::open(path, flags).release(), "open", path), path};
}

void OpenFile::sync() const {
    checked(sync_with_metadata(descriptor()), "sync", path_);
}

std::optional<struct statx> OpenFile::status(const std::string& name) const {
    struct statx found = {};
    if (::statx(descriptor(), name.c_str(), AT_SYMLINK_NOFOLLOW | AT_EMPTY_PATH | AT_NO_AUTOMOUNT,
                STATX_BASIC_STATS, &found) == 0)
        return found;
    if (errno != ENOENT) throw_errno("look up", child_path(path_, name));
    return {};
}

std::string OpenFile::read(uint64_t offset, uint64_t length) const {
    const uint64_t size = status().value().stx_size;
    std::string bytes(std::min(length, size - std::min(size, offset)), '\0');
    const ssize_t count = read_at(descriptor(), offset, std::as_writable_bytes(std::span(bytes)));
    bytes.resize(static_cast<size_t>(checked(count, "read", path_)));
    return bytes;
}

void OpenFile::write(uint64_t offset, std::string_view bytes) const {
    checked(write_at(descriptor(), offset, std::as_bytes(std::span(bytes))), "write", path_);
}

// O_NONBLOCK keeps a FIFO that was swapped in from blocking the call.
OpenFile OpenFile::open(const std::string& name, int flags) const {
    std::string path = child_path(path_, name);
    const int opened = Descriptor::open_at(descriptor(), name.empty() ? "." : name.c_str(),
                                           flags | O_NOFOLLOW | O_NONBLOCK, 0666)
                           .release();
    checked(opened, "open", path);
    return {opened, std::move(path)};
}

std::optional<OpenFile> OpenFile::find_directory(const std::string& path) const {
    std::optional<OpenFile> directory;
    if (path.empty()) directory.emplace(-1, path_).borrowed_ = descriptor();
    for (size_t begin = 0; begin < path.size();) {
        const size_t end = std::min(path.find('/', begin), path.size());
        const std::string name = path.substr(begin, end - begin);
        std::string shown = child_path(path_, path.substr(0, end));
        const int next = Descriptor::open_at(directory ? directory->descriptor() : descriptor(),
                                             name.c_str(), O_PATH | O_DIRECTORY | O_NOFOLLOW, 0)
                             .release();
        if (next < 0 && (errno == ENOENT || errno == ENOTDIR || errno == ELOOP)) return {};
        checked(next, "open", shown);
        directory.emplace(next, std::move(shown));
        begin = end + 1;
    }
    return directory;
}

std::vector<std::string> OpenFile::names() const {
    OpenFile own = open("", O_RDONLY | O_DIRECTORY);
    const std::unique_ptr<DIR, int (*)(DIR*)> stream(::fdopendir(own.descriptor()), ::closedir);
    if (!stream) throw_errno("list", path_);
    own.owned_.release();
    std::vector<std::string> names;
    for (;;) {
        errno = 0;
        const dirent* const entry = ::readdir(stream.get());
        if (entry == nullptr) break;
        const std::string_view name = entry->d_name;
        if (name != "." && name != "..") names.emplace_back(name);
    }
    if (errno != 0) throw_errno("list", path_);
    std::ranges::sort(names);
    return names;
}

void sync_all(const std::vector<OpenFile>& files) {
    constexpr size_t kThreadsMax = 8, kFilesPerThreadMin = 8;
    const size_t threads = std::min(kThreadsMax, files.size() / kFilesPerThreadMin);
    run_on_threads(threads, files.size(), [&](size_t index) { files[index].sync(); });
}

}  // namespace cinnabar::os

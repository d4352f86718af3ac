#include "services/folder.hpp"

#include <dirent.h>
#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <cerrno>
#include <cstdio>
#include <future>
#include <memory>
#include <system_error>

#include "os/error.hpp"
#include "os/file.hpp"
#include "os/thread.hpp"

namespace cinnabar::services {

void throw_errno(std::string_view action, std::string_view path) {
    const int number = errno;
    // Callers of the participants know these errors as `io`.
    const bool is_io = number == EFBIG || number == ENOMEM || number == ENODEV ||
                       number == ENAMETOOLONG || number == ELOOP;
    throw_error(is_io ? Errc::io : os::code_of(number),
                "cannot " + std::string(action) + " " + in_quotes(path) + ": " +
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
    return {checked(os::Descriptor::open(path, flags).release(), "open", path), path};
}

OpenFile& OpenFile::operator=(OpenFile&& other) noexcept {
    std::swap(descriptor_, other.descriptor_);
    std::swap(is_borrowed_, other.is_borrowed_);
    path_.swap(other.path_);
    return *this;
}

OpenFile::~OpenFile() {
    if (descriptor_ >= 0 && !is_borrowed_) ::close(descriptor_);
}

void OpenFile::sync() const {
    checked(::fsync(descriptor_), "sync", path_);
}

std::optional<struct statx> OpenFile::status(const std::string& name) const {
    struct statx found = {};
    if (::statx(descriptor_, name.c_str(), AT_SYMLINK_NOFOLLOW | AT_EMPTY_PATH | AT_NO_AUTOMOUNT,
                STATX_BASIC_STATS, &found) == 0)
        return found;
    if (errno != ENOENT) throw_errno("look up", child_path(path_, name));
    return {};
}

std::string OpenFile::read(uint64_t offset, uint64_t length) const {
    const uint64_t size = status().value().stx_size;
    std::string bytes(std::min(length, size - std::min(size, offset)), '\0');
    for (size_t done = 0; done < bytes.size();) {
        const ssize_t count = ::pread(descriptor_, bytes.data() + done, bytes.size() - done,
                                      static_cast<off_t>(offset + done));
        if (count == 0) bytes.resize(done);
        if (count >= 0 || errno != EINTR)
            done += static_cast<size_t>(checked(count, "read", path_));
    }
    return bytes;
}

void OpenFile::write(uint64_t offset, std::string_view bytes) const {
    for (size_t done = 0; done < bytes.size();) {
        const ssize_t count = ::pwrite(descriptor_, bytes.data() + done, bytes.size() - done,
                                       static_cast<off_t>(offset + done));
        if (count >= 0 || errno != EINTR)
            done += static_cast<size_t>(checked(count, "write", path_));
    }
}

// O_NONBLOCK keeps a FIFO that was swapped in from blocking the call.
OpenFile OpenFile::open(const std::string& name, int flags) const {
    std::string path = child_path(path_, name);
    const int opened = os::Descriptor::open_at(descriptor_, name.empty() ? "." : name.c_str(),
                                               flags | O_NOFOLLOW | O_NONBLOCK, 0666)
                           .release();
    checked(opened, "open", path);
    return {opened, std::move(path)};
}

std::optional<OpenFile> OpenFile::find_directory(const std::string& path) const {
    std::optional<OpenFile> directory;
    if (path.empty()) directory.emplace(descriptor_, path_).is_borrowed_ = true;
    for (size_t begin = 0; begin < path.size();) {
        const size_t end = std::min(path.find('/', begin), path.size());
        const std::string name = path.substr(begin, end - begin);
        std::string shown = child_path(path_, path.substr(0, end));
        const int next = os::Descriptor::open_at(directory ? directory->descriptor_ : descriptor_,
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
    const std::unique_ptr<DIR, int (*)(DIR*)> stream(::fdopendir(own.descriptor_), ::closedir);
    if (!stream) throw_errno("list", path_);
    own.descriptor_ = -1;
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
    std::atomic<size_t> next = 0;
    const auto work = [&] {
        for (size_t index = next++; index < files.size(); index = next++) files[index].sync();
    };
    // With the default policy, a task is deferred if no thread can be started.
    std::vector<std::future<void>> helpers;
    while (helpers.size() + 1 < std::min(kThreadsMax, files.size() / kFilesPerThreadMin)) {
        const os::NoSignals inherited;
        helpers.push_back(std::async(work));
    }
    work();
    for (std::future<void>& helper : helpers) helper.get();
}

}  // namespace cinnabar::services

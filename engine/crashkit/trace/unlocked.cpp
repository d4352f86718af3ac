#include "crashkit/trace/unlocked.hpp"

#include <cerrno>

namespace cinnabar::crash {

Unlocked::Unlocked(const std::string& path, mode_t permissions) {
    struct stat status = {};
    if (::geteuid() == 0 || ::stat(path.c_str(), &status) != 0 ||
        (status.st_mode & permissions) == permissions)
        return;
    mode_ = status.st_mode & ALLPERMS;
    if (::chmod(path.c_str(), mode_ | permissions) == 0) path_ = path;
}

Unlocked::~Unlocked() {
    const int error = errno;
    if (!path_.empty()) ::chmod(path_.c_str(), mode_);
    errno = error;
}

os::Descriptor open_to_read(const std::string& path) {
    const Unlocked readable(path, S_IRUSR);
    return os::Descriptor(::open(path.c_str(), O_RDONLY | O_NONBLOCK | O_CLOEXEC));
}

}  // namespace cinnabar::crash

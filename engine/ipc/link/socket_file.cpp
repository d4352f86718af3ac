#include "ipc/link/socket_file.hpp"

#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include <filesystem>

#include "ipc/tls/pem_files.hpp"
#include "os/file.hpp"

namespace cinnabar::ipc {

bool clear_socket_path(const std::string& path) {
    std::error_code ignored;
    if (!std::filesystem::is_socket(path, ignored)) return true;
    sockaddr_un name = {.sun_family = AF_UNIX, .sun_path = {}};
    path.copy(name.sun_path, sizeof name.sun_path - 1);
    const os::Descriptor probe(::socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0));
    if (probe.get() < 0) return false;
    if (::connect(probe.get(), reinterpret_cast<sockaddr*>(&name), sizeof name) == 0 ||
        errno != ECONNREFUSED)
        return false;
    ::unlink(path.c_str());
    return true;
}

SocketFile::SocketFile(const std::string& path) : path_(absolute_or_empty(path)) {
    ::lstat(path_.c_str(), &own_);
}

SocketFile::~SocketFile() {
    struct stat now = {};
    if (::lstat(path_.c_str(), &now) == 0 && now.st_dev == own_.st_dev && now.st_ino == own_.st_ino)
        ::unlink(path_.c_str());
}

}  // namespace cinnabar::ipc

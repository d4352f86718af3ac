// The name of a Unix socket in the file system.
#pragma once

#include <sys/stat.h>

#include <string>

namespace cinnabar::ipc {

// Removes a socket that a killed process has left. Returns false if a process may be serving there.
bool clear_socket_path(const std::string& path);

// It removes the name at its end, unless a successor has taken that. The socket must be bound from
// before the constructor until after the destructor, so that its inode is not reused.
class SocketFile {
  public:
    explicit SocketFile(const std::string& path);
    SocketFile(const SocketFile&) = delete;
    ~SocketFile();

  private:
    const std::string path_;
    struct stat own_ = {};
};

}  // namespace cinnabar::ipc

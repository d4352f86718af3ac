// System calls within one folder. No symbolic link is followed, so no path can lead out of it.
//
// Paths are relative and normalised, and the empty path is the folder. Errors are thrown.
#pragma once

#include <sys/stat.h>

#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "base/escape.hpp"
#include "base/throwing.hpp"
#include "os/file.hpp"

namespace cinnabar::os {

// Throws the error that errno stands for: "cannot ACTION 'PATH': reason".
[[noreturn]] void throw_errno(std::string_view action, std::string_view path);
// Returns the result of a system call, unless it has failed.
template <class Number>
Number checked(Number result, std::string_view action, std::string_view path) {
    if (result < 0) throw_errno(action, path);
    return result;
}

std::string child_path(const std::string& directory, std::string_view name);
std::string parent_path(const std::string& path);
std::string last_name(const std::string& path);

// An open file or directory, and its path for messages.
class OpenFile {
  public:
    OpenFile(int descriptor, std::string path) : owned_(descriptor), path_(std::move(path)) {}
    // Unlike the methods, it follows symbolic links.
    static OpenFile at_path(const std::string& path, int flags);

    int descriptor() const { return owned_.valid() ? owned_.get() : borrowed_; }
    Descriptor release() && { return std::move(owned_); }
    const std::string& path() const { return path_; }
    void sync() const;
    // The empty name is this file itself. Returns nothing if the name does not exist.
    std::optional<struct statx> status(const std::string& name = {}) const;

    // For a regular file.
    std::string read(uint64_t offset = 0, uint64_t length = UINT64_MAX) const;
    void write(uint64_t offset, std::string_view bytes) const;

    // For a directory.
    OpenFile open(const std::string& name, int flags) const;
    // Returns nothing if a part of the path is missing or is not a directory. The result can be
    // used only to look names up, and must not outlive this object.
    std::optional<OpenFile> find_directory(const std::string& path) const;
    std::vector<std::string> names() const;

  private:
    Descriptor owned_;
    int borrowed_ = -1;  // Another object closes it.
    std::string path_;
};

// Many files are shared among several threads, so that their syncs can share the disk's flushes.
void sync_all(const std::vector<OpenFile>& files);

}  // namespace cinnabar::os

// A descriptor that the tester holds in the process of a workload. It stays open, because the
// workload may give up its user, its root or all free descriptors. But the workload may also close
// it and reuse its number, and the file is then opened again.
#pragma once

#include "os/file.hpp"

namespace cinnabar::crash {

class KeptFile {
  public:
    // It owns the descriptor, if one is given.
    KeptFile(std::string path, int flags, int file = -1)
        : path_(std::move(path)), flags_(flags), file_(file), opened_(status_of(file)) {}
    KeptFile(const KeptFile&) = delete;
    KeptFile& operator=(const KeptFile&) = delete;
    ~KeptFile() {
        if (is_ours(file_)) ::close(file_);
    }

    const std::string& path() const { return path_; }

    // Returns -1 and sets errno if the file cannot be opened, or if another has taken its name.
    int get(int more_flags = 0) {
        if (is_ours(file_)) return file_;
        file_ = ::open(path_.c_str(), flags_ | more_flags | O_CLOEXEC, S_IRUSR | S_IWUSR);
        if (file_ >= 0 && file_ <= STDERR_FILENO)  // What the workload prints must not land there.
            file_ = ::fcntl(os::Descriptor(file_).get(), F_DUPFD_CLOEXEC, STDERR_FILENO + 1);
        if (file_ >= 0 && !opened_) opened_ = status_of(file_);
        if (file_ < 0 || is_ours(file_)) return file_;
        ::close(file_);
        errno = ESTALE;
        return file_ = -1;
    }

  private:
    static std::optional<struct stat> status_of(int file) { return os::File(file, {}).status(); }
    bool is_ours(int file) const { return os::is_same_file(status_of(file), opened_); }

    const std::string path_;
    const int flags_;
    int file_;
    std::optional<struct stat> opened_;
};

}  // namespace cinnabar::crash

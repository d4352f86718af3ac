// A descriptor that the tester holds in the process of a workload. It stays open, because the
// workload may give up its user, its root or all free descriptors. But the workload may also close
// it and reuse its number, and the file is then opened again.
#pragma once

#include <algorithm>
#include <vector>

#include "crashkit/search/untraced_calls.hpp"
#include "os/file.hpp"

namespace cinnabar::crash {

class KeptFile {
  public:
    // It owns the descriptor, if one is given.
    KeptFile(std::string path, int flags, int file = -1)
        : path_(std::move(path)), flags_(flags), file_(file), opened_(untraced_fstat(file)) {}
    KeptFile(const KeptFile&) = delete;
    KeptFile& operator=(const KeptFile&) = delete;
    ~KeptFile() {
        if (is_ours(file_)) ::close(file_);
    }

    const std::string& path() const { return path_; }

    // Returns -1 and sets errno if the file cannot be opened, or if another has taken its name.
    int get(int more_flags = 0) {
        if (is_ours(file_)) return file_;
        // It must not get the number of a closed standard descriptor. Moving it afterwards would
        // need a close, which releases the workload's record locks on the file.
        std::vector<os::Descriptor> placeholders;
        for (int number = 0; number <= STDERR_FILENO; ++number)
            if (!untraced_fstat(number)) placeholders.emplace_back(::open("/", O_PATH | O_CLOEXEC));
        file_ = ::open(path_.c_str(), flags_ | more_flags | O_CLOEXEC, S_IRUSR | S_IWUSR);
        if (file_ >= 0 && !opened_) opened_ = untraced_fstat(file_);
        if (file_ < 0 || is_ours(file_)) return file_;
        ::close(file_);
        errno = ESTALE;
        return file_ = -1;
    }

    // Both go by the size that the last successful get() has found.
    uint64_t size() const { return size_; }
    std::string read_from(uint64_t offset) const {
        std::string bytes(std::max(size_, offset) - offset, '\0');
        if (!bytes.empty())
            bytes.resize(static_cast<size_t>(std::max(untraced_pread(file_, bytes, offset), 0L)));
        return bytes;
    }

  private:
    bool is_ours(int file) {
        const auto status = untraced_fstat(file);
        if (!status || !os::is_same_file(status, opened_)) return false;
        size_ = static_cast<uint64_t>(status->st_size);
        return true;
    }

    const std::string path_;
    const int flags_;
    int file_;
    std::optional<struct stat> opened_;
    uint64_t size_ = 0;
};

}  // namespace cinnabar::crash

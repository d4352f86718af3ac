#include "pool/file_watch.hpp"

#include <sys/mman.h>
#include <sys/stat.h>

#include <algorithm>

#include "pool/pmemobj_bytes.hpp"
#include "pool/system.hpp"

namespace cinnabar::pool {

namespace {

constexpr char kCanaryMark = '!';  // No pool begins with it.

}  // namespace

FileWatch::FileWatch(const std::filesystem::path& path, int file, uint64_t file_bytes)
    : path_(path), file_(file), bytes_min_(file_bytes), bytes_max_(file_bytes), head_(read_head()) {
    std::error_code ignored;
    absolute_path_ = std::filesystem::absolute(path, ignored);
    // Where the head cannot be read, locks are mandatory, and this mapping would prolong one.
    if (!head_) return;
    void* const page = ::mmap(nullptr, 1, PROT_READ | PROT_WRITE, MAP_PRIVATE, file, 0);
    if (page == MAP_FAILED) return;
    canary_ = static_cast<char*>(page);
    *canary_ = kCanaryMark;
}

FileWatch::~FileWatch() {
    if (canary_ != nullptr) ::munmap(const_cast<char*>(canary_), 1);
}

std::optional<FileWatch::Head> FileWatch::read_head() const {
    Head head;
    if (::pread(file_, head.data(), head.size(), 0) != static_cast<ssize_t>(head.size()))
        return std::nullopt;
    std::fill_n(&head[kHeapBytesOffset], sizeof(uint64_t), std::byte{0});  // Growth changes it.
    return head;
}

Result<void> FileWatch::check_content() const {
    const uint64_t bytes_min = bytes_min_;  // A growth may end during this call.
    struct stat status = {};
    if (::fstat(file_, &status) != 0) return {};
    const std::optional<Head> head = read_head();
    // The canary is read last: after the end of the file, that would raise SIGBUS.
    const bool is_intact = static_cast<uint64_t>(status.st_size) >= bytes_min &&
                           static_cast<uint64_t>(status.st_size) <= bytes_max_ &&
                           (!head || !head_ || *head == *head_) &&
                           (canary_ == nullptr || *canary_ == kCanaryMark);
    if (is_intact) return {};
    return fail(Errc::replaced,
                quoted(path_) +
                    " was overwritten or resized while it was open, so acknowledged records may be "
                    "lost; close it, and run cinnabar check");
}

Result<void> FileWatch::check_path() const {
    struct stat opened = {};
    struct stat named = {};
    if (::fstat(file_, &opened) != 0) return {};
    const bool exists = ::stat(absolute_path_.c_str(), &named) == 0;
    if (exists && (named.st_dev != opened.st_dev || named.st_ino != opened.st_ino))
        return fail(
            Errc::replaced,
            quoted(path_) +
                " was replaced while it was open, and the new file lacks "
                "what was written since; " +
                (opened.st_nlink > 0 ? "the records are in the old file, under its other name"
                                     : "close a pool before restoring it"));
    if (!exists && opened.st_nlink == 0)
        return fail(Errc::replaced, quoted(path_) +
                                        " was removed while it was open, so its records are lost "
                                        "when it is closed; restore it from a backup");
    return {};
}

}  // namespace cinnabar::pool

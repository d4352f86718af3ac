#include "crashkit/mapped/recover/worker_image.hpp"

#include <fcntl.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>

#include "crashkit/mapped/recover/unavailable.hpp"
#include "format/layout.hpp"
#include "os/file.hpp"

namespace cinnabar::crash {

namespace {

using format::kPageBytes;
constexpr mode_t kMode = 0600;

// An entry of /proc/self/pagemap: the page is in memory or swapped out, and is no page of the file.
bool is_copy(uint64_t entry) {
    constexpr uint64_t present = uint64_t{1} << 63, swapped = uint64_t{1} << 62;
    constexpr uint64_t of_file = uint64_t{1} << 61;
    return (entry & swapped) != 0 || ((entry & present) != 0 && (entry & of_file) == 0);
}

std::span<std::byte> map(int file, size_t bytes, int protection, int flags, void* at = nullptr) {
    at = ::mmap(at, bytes, protection, flags, file, 0);
    if (at == MAP_FAILED)
        throw Unavailable("cannot map the image: " + std::string(std::strerror(errno)));
    return {static_cast<std::byte*>(at), bytes};
}

std::string image_path_in(const std::string& folder) {
    return folder + "/cinnabar-image";
}

std::string no_space_text(const std::string& path, int error) {
    return "no space for the image at " + path + ": " + std::strerror(error);
}

}  // namespace

ImageMemory::ImageMemory(int shared_image, size_t bytes)
    : shared_image_(shared_image),
      pages_(::open("/proc/self/pagemap", O_RDONLY | O_CLOEXEC)),
      bytes_(map(shared_image, bytes, PROT_READ | PROT_WRITE, MAP_PRIVATE)),
      entries_((bytes + kPageBytes - 1) / kPageBytes) {}

// False: a part of it is unmapped.
bool ImageMemory::make_accessible() {
    return ::mprotect(bytes_.data(), bytes_.size(), PROT_READ | PROT_WRITE) == 0;
}

void ImageMemory::renew() {
    if (!make_accessible())
        bytes_ = map(shared_image_, bytes_.size(), PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_FIXED,
                     bytes_.data());
    drop_copies(true);
}

bool ImageMemory::drop_copies(bool drop) {
    const auto offset = reinterpret_cast<uintptr_t>(bytes_.data()) / kPageBytes * sizeof(uint64_t);
    const size_t length = entries_.size() * sizeof(uint64_t);
    if (pages_ < 0 || ::pread(pages_, entries_.data(), length, static_cast<off_t>(offset)) !=
                          static_cast<ssize_t>(length)) {
        // Without the table any page may be a copy.
        if (drop) ::madvise(bytes_.data(), bytes_.size(), MADV_DONTNEED);
        return true;
    }
    bool any = false;
    for (size_t page = 0; page < entries_.size(); ++page) {
        size_t end = page;
        while (end < entries_.size() && is_copy(entries_[end])) ++end;
        if (end == page) continue;
        any = true;
        if (drop)
            ::madvise(bytes_.data() + page * kPageBytes, (end - page) * kPageBytes, MADV_DONTNEED);
        page = end;
    }
    return any;
}

ImageFile::ImageFile(int shared_image, size_t bytes, const std::string& folder)
    : shared_image_(shared_image),
      shared_status_(os::File(shared_image, {}).status()),
      image_(map(shared_image, bytes, PROT_READ, MAP_SHARED)),
      folder_(folder) {
    open();
}

void ImageFile::open() {
    if (!bytes_.empty()) ::munmap(bytes_.data(), bytes_.size());
    if (file_ >= 0) ::close(file_);
    if (folder_.empty()) {
        file_ = ::memfd_create("cinnabar-crash-file", MFD_CLOEXEC);
        path_ = "/proc/self/fd/" + std::to_string(file_);
    } else {
        path_ = image_path_in(folder_);
        ::unlink(path_.c_str());
        file_ = ::open(path_.c_str(), O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, kMode);
    }
    if (file_ < 0 || ::ftruncate(file_, static_cast<off_t>(image_.size())) != 0)
        throw Unavailable("cannot create the image file " + path_ + ": " + std::strerror(errno));
    // It is writable, so that the recording of a recovery counts the file as mapped from the start.
    bytes_ = map(file_, image_.size(), PROT_READ | PROT_WRITE, MAP_SHARED);
}

// The same file under its name, and as long as it was.
bool ImageFile::is_there() const {
    struct stat by_name = {}, by_number = {};
    return ::stat(path_.c_str(), &by_name) == 0 && ::fstat(file_, &by_number) == 0 &&
           by_name.st_ino == by_number.st_ino && by_name.st_dev == by_number.st_dev &&
           static_cast<size_t>(by_name.st_size) == image_.size();
}

// It visits the pages of the shared image. A recovery may have reused that descriptor's number.
void ImageFile::for_each_difference(const auto& visit) const {
    const bool is_open = os::is_same_file(os::File(shared_image_, {}).status(), shared_status_);
    const sim::SparseView image(image_,
                                sim::data_pages_of(is_open ? shared_image_ : -1, image_.size()));
    image.for_each_difference({bytes_, sim::data_pages_of(file_, bytes_.size())}, visit);
}

bool ImageFile::written() {
    if (!is_there()) return true;
    bool differs = false;
    for_each_difference([&](uint64_t, Bytes) { differs = true; });
    return differs;
}

void ImageFile::renew() {
    if (!is_there()) open();
    for_each_difference([this](uint64_t offset, Bytes page) {
        if (os::write_at(file_, offset, page) < 0) throw Unavailable(no_space_text(path_, errno));
    });
}

std::optional<std::string> ImageFile::lack_of_space(const std::string& folder) {
    constexpr uint64_t kFaultBytesMax = uint64_t{4} << 20;  // One fault may need a huge page.
    constexpr uint64_t kStatBlockBytes = 512;
    const std::string path = image_path_in(folder);
    const auto file = folder.empty() ? std::nullopt : os::status_of(path);
    struct statvfs space = {};
    // A tmpfs without a limit has no number of blocks.
    if (!file || ::statvfs(path.c_str(), &space) != 0 || space.f_blocks == 0) return std::nullopt;
    const auto size = static_cast<uint64_t>(file->st_size);
    const uint64_t holes =
        size - std::min(size, static_cast<uint64_t>(file->st_blocks) * kStatBlockBytes);
    if (space.f_bavail * space.f_frsize >= std::min(holes, kFaultBytesMax)) return std::nullopt;
    return no_space_text(path, ENOSPC);
}

Recovery::Recovery(int shared_image, const Test& test, const std::string& folder) : test_(test) {
    struct stat status = {};
    ::fstat(shared_image, &status);
    const size_t bytes = static_cast<size_t>(status.st_size);
    if (test.recover)
        memory_.emplace(shared_image, bytes);
    else
        file_.emplace(shared_image, bytes, folder);
}

}  // namespace cinnabar::crash

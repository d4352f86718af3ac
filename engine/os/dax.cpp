#include "os/dax.hpp"

#include <sys/mman.h>
#include <sys/sysmacros.h>

#include <algorithm>
#include <array>
#include <charconv>
#include <cstring>
#include <string>
#include <vector>

#include "os/mapping.hpp"

namespace cinnabar::os {

namespace {

namespace fs = std::filesystem;

fs::path sysfs_link(const char* kind, dev_t number) {
    return fs::path("/sys/dev") / kind /
           (std::to_string(major(number)) + ":" + std::to_string(minor(number)));
}

// Returns the first line, which is empty if the attribute does not exist.
std::string attribute(const fs::path& path) {
    std::array<char, 64> text = {};
    std::ignore = File::open_quietly(path).read(
        0, std::as_writable_bytes(std::span(text).first(text.size() - 1)));
    return {text.data(), std::strcspn(text.data(), "\n")};
}

uint64_t number_in(const fs::path& path) {
    const std::string text = attribute(path);
    uint64_t number = 0;
    std::from_chars(text.data(), text.data() + text.size(), number);
    return number;
}

// Returns the devices at the bottom of a stack, such as one of the device mapper.
std::vector<fs::path> lowest_devices(const fs::path& link) {
    std::vector<fs::path> lowest;
    for (std::vector<fs::path> pending{link}; !pending.empty();) {
        std::error_code error;
        const fs::path device = fs::canonical(pending.back(), error);
        pending.pop_back();
        if (error) return {};
        const size_t before = pending.size();
        for (fs::directory_iterator below(device / "slaves", error), end; !error && below != end;
             below.increment(error))
            pending.push_back(below->path());
        if (pending.size() == before) lowest.push_back(device);
    }
    return lowest;
}

// The attribute belongs to the device's region, which is one of its ancestors.
bool has_persistence_domain(const fs::path& device) {
    for (fs::path ancestor = device; ancestor.has_relative_path();
         ancestor = ancestor.parent_path())
        if (const std::string domain = attribute(ancestor / "persistence_domain");
            domain == "cpu_cache" || domain == "memory_controller")
            return true;
    return false;
}

}  // namespace

Result<size_t> DaxDevice::read(const File& file, uint64_t offset, std::span<std::byte> to) const {
    if (offset >= bytes || to.empty()) return 0;
    const uint64_t length = std::min<uint64_t>(to.size(), bytes - offset);
    const uint64_t begin = offset / alignment_bytes * alignment_bytes;
    const uint64_t mapped_bytes = round_up(offset + length) - begin;
    void* const base = ::mmap(nullptr, mapped_bytes, PROT_READ, MAP_SHARED, file.descriptor(),
                              static_cast<off_t>(begin));
    if (base == MAP_FAILED) return failed_to("map", file.path());
    const std::byte* const from = static_cast<const std::byte*>(base) + (offset - begin);
    const bool is_readable = find_unreadable(from, length).empty();
    if (is_readable) std::copy_n(from, length, to.data());
    ::munmap(base, mapped_bytes);
    if (!is_readable) return failed_to("read", file.path(), EIO);
    return length;
}

// The subsystem is a bus or, before Linux 5.17, possibly a class. There the alignment is known only
// to the device's parent.
std::optional<DaxDevice> dax_device_of(const std::optional<struct stat>& status) {
    if (!status || !S_ISCHR(status->st_mode)) return std::nullopt;
    const fs::path device = sysfs_link("char", status->st_rdev);
    if (std::error_code error; fs::read_symlink(device / "subsystem", error).filename() != "dax")
        return std::nullopt;
    DaxDevice found{number_in(device / "size"), 0};
    for (const char* name : {"align", "../dax_region/align", "device/dax_region/align"})
        if (found.alignment_bytes == 0) found.alignment_bytes = number_in(device / name);
    return found.alignment_bytes != 0 ? std::optional(found) : std::nullopt;
}

bool is_file_or_dax_device(const std::optional<struct stat>& status) {
    return status && (S_ISREG(status->st_mode) || dax_device_of(status));
}

// A partition has no queue of its own. A virtio-pmem device is a file of the host, which is synced
// like a disk.
bool is_on_memory_device(const File& file) {
    const auto status = file.status();
    if (!status || !S_ISREG(status->st_mode)) return false;
    const fs::path device = sysfs_link("block", status->st_dev);
    if (number_in(device / "queue/dax") == 0 && number_in(device / "../queue/dax") == 0)
        return false;
    return std::ranges::none_of(lowest_devices(device), [](const fs::path& one) {
        return one.native().find("/virtio") != std::string::npos;
    });
}

bool is_reported_persistent(const File& file) {
    const auto status = file.status();
    if (!status) return false;
    const auto devices =
        lowest_devices(S_ISCHR(status->st_mode) ? sysfs_link("char", status->st_rdev)
                                                : sysfs_link("block", status->st_dev));
    return !devices.empty() && std::ranges::all_of(devices, has_persistence_domain);
}

}  // namespace cinnabar::os

#include "harness/storage.hpp"

#include <linux/loop.h>
#include <sys/ioctl.h>
#include <sys/sysmacros.h>

#include <algorithm>
#include <fstream>
#include <sstream>

#include "harness/place.hpp"
#include "os/file.hpp"

namespace cinnabar::bench {

namespace {

namespace fs = std::filesystem;

std::string first_line_of(const fs::path& path) {
    std::string line;
    std::getline(std::ifstream(path) >> std::ws, line);
    return line.erase(line.find_last_not_of(' ') + 1);
}

// mountinfo writes a space as \040, and likewise commas and other separators.
std::string unescaped(std::string text) {
    for (size_t at = 0; (at = text.find('\\', at)) != std::string::npos; ++at)
        if (text.size() - at >= 4 && text.find_first_not_of("01234567", at + 1) >= at + 4)
            text.replace(at, 4, 1,
                         static_cast<char>(std::stoi(text.substr(at + 1, 3), nullptr, 8)));
    return text;
}

// The folder's descriptor names its mount, which is right also where mounts cover each other.
// Returns the mount's source.
std::string read_mount(const std::string& folder, Storage& storage) {
    const os::Descriptor opened = os::Descriptor::open(folder, O_PATH);
    std::ifstream description("/proc/self/fdinfo/" + std::to_string(opened.get()));
    std::string word, id, source;
    while (description >> word)
        if (word == "mnt_id:") description >> id;
    std::ifstream mounts("/proc/self/mountinfo");
    for (std::string line; std::getline(mounts, line);) {
        if (!line.starts_with(id + " ")) continue;
        std::istringstream(line) >> word >> word >> word >> word >> storage.mount_point;
        std::istringstream after_dash(line.substr(line.find(" - ") + 3));
        std::getline(after_dash, storage.file_system, ' ');
        std::getline(after_dash, source, ' ') >> storage.mount_options;
    }
    storage.mount_point = unescaped(storage.mount_point);
    if (storage.file_system.empty()) storage.file_system = file_system_of(folder);
    return unescaped(source);
}

Storage storage_under(const std::string& folder, int depth);

// A loop device's file may have been deleted, so its folder is asked. From a container, that path
// may name another folder, or none.
void check_backing_file(const std::string& device, const fs::path& file, int depth,
                        Storage& storage) {
    const auto folder = os::status_of(file.parent_path());
    loop_info64 loop = {};
    const bool is_known =
        ::ioctl(os::Descriptor::open(device, O_RDONLY).get(), LOOP_GET_STATUS64, &loop) == 0;
    if (!folder || (is_known ? loop.lo_device != folder->st_dev : !os::status_of(file))) {
        storage.is_hidden = true;
    } else if (is_memory(file_system_of(file.parent_path()))) {
        storage.not_durable.push_back(device + " keeps its data in memory");
    } else {
        const Storage below = storage_under(file.parent_path(), depth + 1);
        storage.is_hidden |= below.is_hidden;
        std::ranges::copy(below.not_durable, std::back_inserter(storage.not_durable));
    }
}

// It follows a device of the device mapper or of a RAID to those below it.
void check_device(fs::path device, int depth, Storage& storage) {
    std::error_code error;
    if (fs::exists(device / "partition", error)) device = device.parent_path();
    const std::string name = device.filename();
    if (name.starts_with("zram") || name.starts_with("ram") || name.starts_with("nullb"))
        storage.not_durable.push_back("/dev/" + name + " keeps its data in memory");
    if (name.starts_with("loop"))
        check_backing_file("/dev/" + name, first_line_of(device / "loop/backing_file"), depth,
                           storage);
    for (const fs::directory_entry& lower : fs::directory_iterator(device / "slaves", error))
        check_device(fs::canonical(lower, error), depth, storage);
}

// btrfs gives its files a device number of its own, so then the mount's source names the device.
void read_device(const std::string& folder, const std::string& source, int depth,
                 Storage& storage) {
    const auto of_source = os::status_of(source), of_folder = os::status_of(folder);
    const bool is_block = of_source && S_ISBLK(of_source->st_mode);
    const dev_t own = of_folder ? of_folder->st_dev : 0;
    const dev_t number = major(own) == 0 && is_block ? of_source->st_rdev : own;
    std::error_code error;
    fs::path device = fs::canonical(
        "/sys/dev/block/" + std::to_string(major(number)) + ":" + std::to_string(minor(number)),
        error);
    if (error) {
        if (source.find('/') != std::string::npos)
            storage.device = source;  // It may be a server's.
        storage.is_hidden = true;
        return;
    }
    const std::string name = device.filename();
    storage.device = "/dev/" + name;
    if (fs::exists(device / "partition", error)) device = device.parent_path();
    storage.write_cache = first_line_of(device / "queue/write_cache");
    for (const char* file : {"device/model", "dm/name", "loop/backing_file"})
        if (storage.model.empty()) storage.model = first_line_of(device / file);
    check_device(device, depth, storage);
}

// A path may lead back to the mount that covers it, so the depth is limited.
Storage storage_under(const std::string& folder, int depth) {
    constexpr int kDepthMax = 4;
    Storage storage;
    storage.is_hidden = depth == kDepthMax || !os::status_of(folder);
    if (storage.is_hidden) return storage;
    const std::string source = read_mount(folder, storage);
    if (is_memory(file_system_of(folder))) {
        storage.not_durable.push_back(storage.file_system + " keeps its files in memory");
        return storage;
    }
    read_device(folder, source, depth, storage);
    std::istringstream options(storage.mount_options);
    for (std::string option; std::getline(options, option, ',');) {
        if (option == "nobarrier" || option == "barrier=0")
            storage.not_durable.push_back("with the mount option " + option +
                                          ", a sync does not flush the device's cache");
        if (option == "volatile" || option == "fsync=volatile")
            storage.not_durable.emplace_back(
                "the overlay is mounted as volatile, so it skips every sync");
        if (!option.starts_with("upperdir=/")) continue;
        const Storage upper = storage_under(unescaped(option.substr(option.find('/'))), depth + 1);
        storage.device = upper.device;
        storage.model = upper.model;
        storage.write_cache = upper.write_cache;
        storage.is_hidden = upper.is_hidden || upper.file_system == "overlay";
        if (upper.file_system != "overlay")
            std::ranges::copy(upper.not_durable, std::back_inserter(storage.not_durable));
    }
    return storage;
}

}  // namespace

Storage storage_of(const std::string& folder) {
    return storage_under(folder, 0);
}

std::vector<std::string> warnings_on(const Storage& storage) {
    std::vector<std::string> sentences;
    if (storage.is_hidden)
        sentences.emplace_back(
            "Durability was NOT CHECKED: the storage below this file system is not visible from "
            "here.");
    for (const std::string& reason : storage.not_durable)
        sentences.push_back("WARNING: these forces are NOT DURABLE: " + reason + ".");
    return sentences;
}

}  // namespace cinnabar::bench

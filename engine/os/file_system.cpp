#include "os/file_system.hpp"

#include <linux/magic.h>
#include <sys/statfs.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include <cstdint>
#include <cstdio>
#include <cstdlib>
#include <fstream>
#include <sstream>
#include <string_view>

namespace cinnabar::os {

namespace {

struct KnownFileSystem {
    uint64_t magic;
    const char* name;
    bool pseudo;
    Flock flock = Flock::separate;
};

constexpr uint64_t kZfsMagic = 0x2FC12FC1, kBcachefsMagic = 0xCA451A4E;

// Numbers that have no name in <linux/magic.h> stand as numbers.
constexpr KnownFileSystem kFileSystems[] = {
    {EXT4_SUPER_MAGIC, "ext4", false},
    {XFS_SUPER_MAGIC, "xfs", false},
    {BTRFS_SUPER_MAGIC, "btrfs", false},
    {TMPFS_MAGIC, "tmpfs", false},
    {RAMFS_MAGIC, "ramfs", false},
    {OVERLAYFS_SUPER_MAGIC, "overlayfs", false},
    {NFS_SUPER_MAGIC, "nfs", false, Flock::advisory_range},
    {F2FS_SUPER_MAGIC, "f2fs", false},
    {V9FS_MAGIC, "9p", false, Flock::advisory_range},
    {0x6B414653, "afs", false, Flock::advisory_range},
    {0x65735546, "fuse", false},
    {kZfsMagic, "zfs", false},
    {kBcachefsMagic, "bcachefs", false},
    {MSDOS_SUPER_MAGIC, "vfat", false},
    {HUGETLBFS_MAGIC, "hugetlbfs", false},
    {0xFF534D42, "cifs", false, Flock::mandatory_range},
    {0xFE534D42, "smb2", false, Flock::mandatory_range},
    {PROC_SUPER_MAGIC, "proc", true},
    {SYSFS_MAGIC, "sysfs", true},
    {CGROUP_SUPER_MAGIC, "cgroup", true},
    {CGROUP2_SUPER_MAGIC, "cgroup2", true},
    {DEBUGFS_MAGIC, "debugfs", true},
    {TRACEFS_MAGIC, "tracefs", true},
    {SECURITYFS_MAGIC, "securityfs", true},
    {DEVPTS_SUPER_MAGIC, "devpts", true},
    {BPF_FS_MAGIC, "bpf", true},
};

std::string command_of(long process) {
    std::ifstream file("/proc/" + std::to_string(process) + "/comm");
    std::string name;
    std::getline(file, name);
    return name;
}

std::string process_sentence(long process) {
    const std::string number = std::to_string(process);
    if (process == ::getpid()) return "this process itself (" + number + ")";
    if (process <= 0) return "a process outside this container";
    const std::string command = command_of(process);
    if (command.empty()) return "a child of process " + number + ", which has exited";
    return "process " + number + " (" + command + ")";
}

}  // namespace

bool FileSystem::is_in_memory() const {
    if (name != "tmpfs" && name != "ramfs") return false;
    const char* const as_disk = ::secure_getenv("CINNABAR_TEST_AS_DISK");
    return as_disk == nullptr || std::string_view(as_disk) != "1";
}

FileSystem file_system_of(int descriptor) {
    if (struct stat file = {}; ::fstat(descriptor, &file) == 0 && S_ISCHR(file.st_mode))
        return {"devdax"};
    struct statfs status = {};
    if (::fstatfs(descriptor, &status) != 0) return {};
    const auto magic = static_cast<uint64_t>(static_cast<uint32_t>(status.f_type));
    // overlayfs reports the numbers of its upper layer, and only btrfs has no number of inodes.
    const bool copies_on_write = magic == BTRFS_SUPER_MAGIC || magic == kZfsMagic ||
                                 magic == kBcachefsMagic ||
                                 (magic == OVERLAYFS_SUPER_MAGIC && status.f_files == 0);
    for (const KnownFileSystem& known : kFileSystems)
        if (known.magic == magic) return {known.name, known.pseudo, known.flock, copies_on_write};
    return {};
}

// A line of /proc/locks: "1: FLOCK  ADVISORY  WRITE 5791 00:1b:7 0 EOF". Where the device differs
// (some file systems tell files another device than the kernel's own), the inode decides alone.
std::string lock_holder(const struct stat& file) {
    std::ifstream locks("/proc/locks");
    std::string line;
    long by_inode = -1;
    while (std::getline(locks, line)) {
        std::istringstream words(line);
        std::string ordinal, kind, mode, access, place;
        long process = 0;
        if (!(words >> ordinal >> kind >> mode >> access >> process >> place)) continue;
        unsigned device_major = 0, device_minor = 0;
        unsigned long long inode = 0;
        if (kind != "FLOCK" ||
            std::sscanf(place.c_str(), "%x:%x:%llu", &device_major, &device_minor, &inode) != 3)
            continue;
        if (inode != file.st_ino) continue;
        by_inode = process;
        if (makedev(device_major, device_minor) == file.st_dev) break;
    }
    return by_inode < 0 ? "a process that is not visible from here" : process_sentence(by_inode);
}

}  // namespace cinnabar::os

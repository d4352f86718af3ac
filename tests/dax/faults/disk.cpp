#include "disk.hpp"

#include <fcntl.h>
#include <linux/dm-ioctl.h>
#include <linux/fiemap.h>
#include <linux/fsmap.h>
#include <linux/loop.h>
#include <sys/ioctl.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include <algorithm>
#include <cstring>
#include <fstream>
#include <system_error>

namespace cinnabar::faults {
namespace {

constexpr uint64_t kBlockBytes = 4096;
constexpr uint64_t kBlocks = (uint64_t{320} << 20) / kBlockBytes;  // XFS needs 300 MiB.
constexpr uint64_t kSectorsPerBlock = kBlockBytes / 512;
constexpr char kMedium[] = "/dev/ram0";
constexpr char kCache[] = "/dev/loop0";
constexpr char kMountPoint[] = "/disk";
// <linux/fs.h> has this, but conflicts with <sys/mount.h> in some versions of glibc.
constexpr unsigned long kFiemap = _IOWR('f', 11, fiemap);

struct OpenFile {
    OpenFile(const std::string& path, int flags)
        : number(checked(::open(path.c_str(), flags), "open " + path)) {}
    OpenFile(const OpenFile&) = delete;
    ~OpenFile() { ::close(number); }

    const int number;
};

// A line of a device-mapper table. It begins where the previous one ends.
struct Target {
    std::string type;
    std::string parameters = {};
    uint64_t blocks = kBlocks;
};

Target linear(const std::string& device, uint64_t first = 0, uint64_t blocks = kBlocks) {
    return {"linear", device + " " + std::to_string(first * kSectorsPerBlock), blocks};
}

dm_ioctl call_mapper(unsigned long command, const std::string& name, uint32_t flags = 0,
                     const std::vector<Target>& table = {}) {
    struct Line {
        dm_target_spec target;
        char parameters[88];
    };
    dm_ioctl header = {};
    header.version[0] = DM_VERSION_MAJOR;
    header.data_start = sizeof header;
    header.data_size = static_cast<uint32_t>(sizeof header + table.size() * sizeof(Line));
    header.target_count = static_cast<uint32_t>(table.size());
    header.flags = flags;
    name.copy(header.name, sizeof header.name - 1);

    std::string request(reinterpret_cast<const char*>(&header), sizeof header);
    uint64_t sector = 0;
    for (const Target& target : table) {
        Line line = {};
        line.target.sector_start = sector;
        line.target.length = target.blocks * kSectorsPerBlock;
        line.target.next = sizeof line;
        target.type.copy(line.target.target_type, sizeof line.target.target_type - 1);
        target.parameters.copy(line.parameters, sizeof line.parameters - 1);
        request.append(reinterpret_cast<const char*>(&line), sizeof line);
        sector += line.target.length;
    }
    const OpenFile control("/dev/mapper/control", O_RDWR);
    checked(::ioctl(control.number, command, request.data()), "device mapper, " + name);
    std::memcpy(&header, request.data(), sizeof header);
    return header;
}

// Without these flags a suspension would sync the file system.
constexpr uint32_t kWithoutSync = DM_SKIP_LOCKFS_FLAG | DM_NOFLUSH_FLAG;

void set_table(const std::string& name, const std::vector<Target>& table) {
    call_mapper(DM_TABLE_LOAD, name, 0, table);
    call_mapper(DM_DEV_SUSPEND, name, kWithoutSync);  // Without DM_SUSPEND_FLAG, it resumes.
}

std::string node_of(const std::string& name) {
    return "/dev/mapper/" + name;
}

void create_device(const std::string& name) {
    const dev_t number = call_mapper(DM_DEV_CREATE, name).dev;
    checked(::mknod(node_of(name).c_str(), S_IFBLK | 0600, number), "mknod " + name);
    set_table(name, {{"error"}});
}

// The kernel remembers a device's write errors until a sync has reported them. A boot would not.
void forget_errors(const std::string& name) {
    ::fsync(OpenFile(node_of(name), O_RDWR).number);
}

struct Extent {
    uint64_t first = 0;
    uint64_t blocks = 0;
    bool is_written = false;
};

std::vector<Extent> extents_of(int file) {
    constexpr uint32_t kExtentsMax = 512;
    std::vector<char> buffer(sizeof(fiemap) + kExtentsMax * sizeof(fiemap_extent));
    auto* const map = reinterpret_cast<fiemap*>(buffer.data());
    map->fm_length = FIEMAP_MAX_OFFSET;
    map->fm_extent_count = kExtentsMax;
    std::vector<Extent> extents;
    if (::ioctl(file, kFiemap, map) < 0) return extents;  // The file system has shut down.
    for (uint32_t i = 0; i < map->fm_mapped_extents; ++i) {
        const fiemap_extent& extent = map->fm_extents[i];
        if ((extent.fe_flags & FIEMAP_EXTENT_UNKNOWN) != 0) continue;
        extents.push_back({extent.fe_physical / kBlockBytes, extent.fe_length / kBlockBytes,
                           (extent.fe_flags & FIEMAP_EXTENT_UNWRITTEN) == 0});
    }
    return extents;
}

void set_blocks(std::vector<char>& blocks, const Extent& extent, char value) {
    std::memset(&blocks.at(extent.first), value, extent.blocks);
}

std::vector<char> free_blocks() {
    constexpr uint32_t kRecordsMax = 1024;
    std::vector<char> buffer(fsmap_sizeof(kRecordsMax));
    auto* const map = reinterpret_cast<fsmap_head*>(buffer.data());
    map->fmh_count = kRecordsMax;
    fsmap& last = map->fmh_keys[1];
    last.fmr_device = last.fmr_flags = UINT32_MAX;
    last.fmr_physical = last.fmr_owner = last.fmr_offset = UINT64_MAX;
    checked(::ioctl(OpenFile(kMountPoint, O_RDONLY).number, FS_IOC_GETFSMAP, map), "GETFSMAP");
    std::vector<char> blocks(kBlocks);
    for (uint32_t i = 0; i < map->fmh_entries; ++i) {
        const fsmap& range = map->fmh_recs[i];
        if (range.fmr_owner != FMR_OWN_FREE) continue;
        set_blocks(blocks, {range.fmr_physical / kBlockBytes, range.fmr_length / kBlockBytes}, 1);
    }
    return blocks;
}

// A block that a file gets without writing it must not look like unused space.
void fill_with_old_data(const std::string& path, uint64_t bytes) {
    const OpenFile file(path, O_WRONLY);
    const std::string block(kBlockBytes, '\xA5');
    for (uint64_t at = 0; at < bytes; at += kBlockBytes)
        checked(static_cast<int>(::write(file.number, block.data(), block.size())), "fill");
    checked(::fsync(file.number), "fill");
}

// Moves about half of the blocks from the cache to the medium, as a disk may do at any time.
void write_back_some(const std::vector<Extent>& extents, Random& random) {
    const OpenFile power(node_of("power"), O_RDONLY);
    for (const Extent& extent : extents)
        for (uint64_t block = extent.first; block < extent.first + extent.blocks; ++block)
            if (random() % 2 == 0)
                checked(::sync_file_range(power.number, static_cast<off_t>(block * kBlockBytes),
                                          kBlockBytes, SYNC_FILE_RANGE_WRITE),
                        "sync_file_range");
}

}  // namespace

int checked(int result, const std::string& what) {
    if (result < 0) throw std::system_error(errno, std::generic_category(), what);
    return result;
}

void for_each_file(const std::function<void(int, uint64_t)>& visit) {
    // A writer may remove files meanwhile, and the file system may have shut down.
    std::error_code error;
    std::filesystem::recursive_directory_iterator entry(Disk::kFolder, error);
    for (; !error && entry != end(entry); entry.increment(error)) {
        const int file = ::open(entry->path().c_str(), O_RDONLY);
        if (file < 0) continue;
        struct stat status = {};
        if (::fstat(file, &status) == 0 && S_ISREG(status.st_mode))
            visit(file, static_cast<uint64_t>(status.st_size));
        ::close(file);
    }
}

Disk::Disk(std::string file_system) : file_system_(std::move(file_system)) {
    for (const char* name : {"disk", "failing", "dead", "power"}) create_device(name);
    fill_with_old_data(kMedium, kBlocks * kBlockBytes);
    const std::string make = file_system_ == "xfs"
                                 ? "/usr/bin/mkfs.xfs -q -K "
                                 : "/usr/bin/mke2fs -q -t ext4 -b 4096 -I 256 -N 4096 -J size=16 "
                                   "-E nodiscard,lazy_itable_init=0 ";
    if (std::system((make + kMedium).c_str()) != 0) throw std::runtime_error(make + "failed");
    power_on();
    data_blocks_ = free_blocks();
}

void Disk::power_on() {
    set_table("power", {linear(kMedium)});
    forget_errors("power");
    {
        const OpenFile power(node_of("power"), O_RDWR);
        loop_config config = {};
        config.fd = static_cast<uint32_t>(power.number);
        checked(::ioctl(OpenFile(kCache, O_RDWR).number, LOOP_CONFIGURE, &config), "attach loop0");
    }
    // A device, an offset and a delay for each of reads, writes and flushes.
    const std::string passes = std::string(kCache) + " 0 0";
    set_table("failing", {{"delay", passes + " " + node_of("dead") + " 0 1 " + passes}});
    heal();
    forget_errors("disk");
    checked(::mount(node_of("disk").c_str(), kMountPoint, file_system_.c_str(), 0, ""), "mount");
}

void Disk::clear() {
    for_each_file([](int file, uint64_t bytes) {
        fill_with_old_data("/proc/self/fd/" + std::to_string(file), bytes);
    });
    std::filesystem::remove_all(kFolder);
    std::filesystem::create_directory(kFolder);
    ::sync();
}

void Disk::fail_writes(Blocks blocks, Random& random) {
    std::vector<char> fails = data_blocks_;
    if (blocks == Blocks::everything) set_blocks(fails, {0, kBlocks}, 1);
    if (blocks == Blocks::never_written)
        for_each_file([&](int file, uint64_t) {
            for (const Extent& extent : extents_of(file))
                if (extent.is_written) set_blocks(fails, extent, 0);
        });
    if (blocks == Blocks::one_file) {
        std::vector<Extent> chosen;
        uint64_t files = 0;
        for_each_file([&](int file, uint64_t) {
            if (random() % ++files == 0) chosen = extents_of(file);
        });
        set_blocks(fails, {0, kBlocks}, 0);
        for (const Extent& extent : chosen) set_blocks(fails, extent, 1);
    }

    std::vector<Target> table;
    const std::string_view all(fails.data(), fails.size());
    for (uint64_t first = 0; first < kBlocks; first += table.back().blocks) {
        const bool is_failing = all[first] != 0;
        const uint64_t end = std::min(all.find(is_failing ? '\0' : '\1', first), kBlocks);
        table.push_back(linear(is_failing ? node_of("failing") : kCache, first, end - first));
    }
    set_table("disk", table);
}

void Disk::heal() {
    set_table("disk", {linear(kCache)});
}

void Disk::fail_power(Random& random, const std::function<void()>& kill,
                      const std::function<void()>& reap) {
    std::vector<Extent> extents;
    if (random() % 2 == 0)
        for_each_file([&](int file, uint64_t) {
            std::ranges::copy(extents_of(file), std::back_inserter(extents));
        });
    call_mapper(DM_DEV_SUSPEND, "disk", kWithoutSync | DM_SUSPEND_FLAG);
    kill();
    write_back_some(extents, random);
    for (const char* name : {"power", "failing", "disk"}) set_table(name, {{"error"}});
    reap();
    checked(::umount(kMountPoint), "umount");
    // This is the last close of `power`, which discards its page cache.
    checked(::ioctl(OpenFile(kCache, O_RDWR).number, LOOP_CLR_FD), "detach loop0");
    power_on();
}

void Disk::ignore_flushes(bool ignored) {
    std::ofstream setting("/sys/block/loop0/queue/write_cache");
    setting << (ignored ? "write through" : "write back") << std::flush;
    checked(setting ? 0 : -1, "set the write cache of loop0");
}

}  // namespace cinnabar::faults

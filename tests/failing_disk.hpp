// A fixture with a real file system on a loop device whose writes can be made to fail.
//
//     using PoolOnFailingDisk = FailingDiskTest;
//     TEST_P(PoolOnFailingDisk, Reopens) { ... path() / "pool" ... reject_writes(); ... heal(); }
//     INSTANTIATE_TEST_SUITE_P(On, PoolOnFailingDisk, kExt4AndXfs, name_of_file_system);
//
// The device's image is in a tmpfs. Both mounts are in a mount namespace of the test's process, so
// the kernel frees them and the device even if the test is killed. Threads that started before the
// process's first such test do not see the mounts.
#pragma once

#include <fcntl.h>
#include <gtest/gtest.h>
#include <linux/fiemap.h>
#include <linux/fsmap.h>
#include <linux/loop.h>
#include <sched.h>
#include <spawn.h>
#include <sys/ioctl.h>
#include <sys/mount.h>
#include <sys/statvfs.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <filesystem>
#include <string>
#include <system_error>
#include <utility>
#include <vector>

namespace cinnabar {

// The parameter is "ext4" or "xfs". The methods throw if the system refuses them.
class FailingDiskTest : public testing::TestWithParam<std::string> {
  public:
    ~FailingDiskTest() override {
        if (folder_.empty()) return;
        ::unlink((folder_ / "filler").c_str());
        loop_info64 info = {};
        info.lo_flags = LO_FLAGS_AUTOCLEAR;
        ::ioctl(device_.number, LOOP_SET_STATUS64, &info);
        ::umount2(folder_.c_str(), MNT_DETACH);
        ::rmdir(folder_.c_str());
    }

  protected:
    void SetUp() override {
        try {
            make_disk();
        } catch (const std::system_error& error) {
            GTEST_SKIP() << "this test needs root, a loop device and mkfs." << GetParam() << ": "
                         << error.what();
        }
    }

    // A subclass may override this. XFS needs 300 MiB, and gets at least that.
    virtual uint64_t disk_bytes() const { return uint64_t{128} << 20; }

    // The root of the file system.
    std::filesystem::path path() const { return folder_ / "mount"; }

    // The device rejects every read and write at once. If the file system writes its journal
    // meanwhile, it stops working until remount().
    void reject_writes() const { limit_device(kBlockBytes); }

    // The next three make the writes of some data fail after the device has accepted them, as on a
    // thinly provisioned disk that is full. The journal keeps working. They first sync the file
    // system, and they can be combined.

    // Affects the blocks that the file has reserved and never written.
    void fail_unwritten_blocks(const std::filesystem::path& file) {
        prepare_holes();
        punch(blocks_of(file, FIEMAP_EXTENT_UNWRITTEN, 0));
    }
    // Affects all blocks of the file from an offset on. Until heal(), the device reads as zeros
    // there.
    void fail_blocks(const std::filesystem::path& file, uint64_t from_offset = 0) {
        prepare_holes();
        const std::vector<Range> ranges = blocks_of(file, 0, from_offset);
        for (const Range& range : ranges) {
            std::string& bytes = saved_.emplace_back(range.offset, std::string()).second;
            bytes.resize(range.bytes);
            check(::pread(image_.number, bytes.data(), bytes.size(), range.offset), "read");
        }
        punch(ranges);
    }
    // Affects the blocks that are free now, and thus the data of new files.
    void fail_free_blocks() {
        // ext4 would put small files into blocks that it has set aside and does not list as free.
        if (!is_xfs()) {
            const auto settings = "/sys/fs/ext4" / std::filesystem::path(device_path_).filename();
            check(::write(Descriptor(settings / "mb_stream_req", O_WRONLY).number, "0", 1), "tune");
        }
        prepare_holes();
        punch(free_blocks());
    }

    // Ends every kind of failure. The page cache stays as it is.
    void heal() {
        ::unlink((folder_ / "filler").c_str());
        for (const auto& [offset, bytes] : saved_)
            check(::pwrite(image_.number, bytes.data(), bytes.size(), offset), "write");
        saved_.clear();
        has_holes_ = false;
        limit_device(0);
    }

    // Writes the file's dirty pages as the kernel does in the background, and waits for that. An
    // error stays unseen, so even a descriptor that is opened later reports it.
    static void write_back(const std::filesystem::path& file) {
        const Descriptor opened(file, O_RDONLY);
        check(::sync_file_range(opened.number, 0, 0, SYNC_FILE_RANGE_WRITE), "start write-back");
        // Waiting with sync_file_range would consume the error. This waits and does not.
        fiemap request = {};
        request.fm_length = FIEMAP_MAX_OFFSET;
        request.fm_flags = FIEMAP_FLAG_SYNC;
        ::ioctl(opened.number, kFiemapRequest, &request);
    }

    // Heals the disk and empties the cache. All files must be closed and unmapped.
    void remount() {
        heal();
        check(::umount(path().c_str()), "unmount");
        mount();
    }

  private:
    static constexpr uint64_t kBlockBytes = 4096;
    // <linux/fs.h> has this number, but conflicts with <sys/mount.h> in some versions of glibc.
    static constexpr unsigned long kFiemapRequest = _IOWR('f', 11, fiemap);

    struct Range {
        off_t offset;
        size_t bytes;
    };

    struct Descriptor {
        Descriptor() = default;
        Descriptor(const std::filesystem::path& file, int flags) { open(file, flags); }
        Descriptor(const Descriptor&) = delete;
        Descriptor& operator=(const Descriptor&) = delete;
        ~Descriptor() { ::close(number); }
        void open(const std::filesystem::path& file, int flags) {
            ::close(number);
            number = ::open(file.c_str(), flags | O_CLOEXEC, 0600);
            check(number, "open " + file.string());
        }
        int number = -1;
    };

    static void check(int64_t result, const std::string& action) {
        if (result < 0) throw std::system_error(errno, std::generic_category(), action);
    }

    void make_disk() {
        [[maybe_unused]] static const bool has_namespace = [] {
            check(::unshare(CLONE_NEWNS), "enter a mount namespace");
            check(::mount(nullptr, "/", nullptr, MS_REC | MS_SLAVE, nullptr), "isolate the mounts");
            return true;
        }();
        std::string folder = std::filesystem::temp_directory_path() / "cinnabar-disk.XXXXXX";
        check(::mkdtemp(folder.data()) == nullptr ? -1 : 0, "create " + folder);
        folder_ = folder;
        image_bytes_ = std::max(disk_bytes(), uint64_t{is_xfs() ? 300U : 0U} << 20);
        const std::string size = "huge=never,size=" + std::to_string(image_bytes_ + kBlockBytes);
        if (::mount("none", folder.c_str(), "tmpfs", 0, size.c_str()) != 0)
            check(::mount("none", folder.c_str(), "tmpfs", 0, &size[size.find("size")]), "mount");
        image_.open(folder_ / "image", O_RDWR | O_CREAT);
        check(::ftruncate(image_.number, static_cast<off_t>(image_bytes_)), "resize the image");
        make_file_system();
        attach_device();
        std::filesystem::create_directory(path());
        mount();
    }

    bool is_xfs() const { return GetParam() == "xfs"; }

    void make_file_system() const {
        const std::string options = is_xfs() ? "" : " -b 4096 -E lazy_itable_init=0";
        std::string script = "PATH=$PATH:/usr/sbin:/sbin; mkfs." + GetParam() + " -q" + options +
                             " \"$0\" > /dev/null";
        std::string shell = "/bin/sh", flag = "-c", image = folder_ / "image";
        const std::vector<char*> words = {shell.data(), flag.data(), script.data(), image.data(),
                                          nullptr};
        pid_t child = 0;
        int status = 0;
        errno = ::posix_spawn(&child, shell.c_str(), nullptr, nullptr, words.data(), environ);
        check(errno == 0 ? ::waitpid(child, &status, 0) : -1, "run mkfs");
        if (status != 0) throw std::system_error(ENOEXEC, std::generic_category(), "run mkfs");
    }

    // Another process may take the free device first.
    void attach_device() {
        const Descriptor control("/dev/loop-control", O_RDWR);
        loop_config config = {};
        config.fd = static_cast<uint32_t>(image_.number);
        config.info.lo_flags = LO_FLAGS_AUTOCLEAR;
        for (int attempts_left = 100;; --attempts_left) {
            const int index = ::ioctl(control.number, LOOP_CTL_GET_FREE);
            check(index, "find a loop device");
            device_path_ = "/dev/loop" + std::to_string(index);
            device_.open(device_path_, O_RDWR);
            if (::ioctl(device_.number, LOOP_CONFIGURE, &config) == 0) return;
            const int number = errno;
            ::close(std::exchange(device_.number, -1));
            if (number != EBUSY || attempts_left == 0)
                throw std::system_error(number, std::generic_category(), "attach " + device_path_);
        }
    }

    // ext4 must not write its journal on a timer while the device rejects writes.
    void mount() const {
        check(::mount(device_path_.c_str(), path().c_str(), GetParam().c_str(), MS_NOATIME,
                      is_xfs() ? "nouuid" : "commit=600"),
              "mount " + device_path_);
    }

    void limit_device(uint64_t bytes) const {
        loop_info64 info = {};
        check(::ioctl(device_.number, LOOP_GET_STATUS64, &info), "query the loop device");
        if (info.lo_sizelimit == bytes) return;
        info.lo_sizelimit = bytes;
        check(::ioctl(device_.number, LOOP_SET_STATUS64, &info), "resize the loop device");
    }

    void prepare_holes() {
        if (std::exchange(has_holes_, true)) return;
        ::syncfs(Descriptor(path(), O_RDONLY).number);  // It may report an earlier failure.
        check(::fallocate(image_.number, 0, 0, static_cast<off_t>(image_bytes_)), "fill the image");
    }

    // Takes the memory of these ranges away, and leaves none in the tmpfs.
    void punch(const std::vector<Range>& ranges) const {
        for (const Range& range : ranges)
            check(::fallocate(image_.number, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE,
                              range.offset, static_cast<off_t>(range.bytes)),
                  "punch the image");
        struct statvfs space = {};
        check(::statvfs(folder_.c_str(), &space), "measure the tmpfs");
        if (space.f_bfree == 0) return;
        const Descriptor filler(folder_ / "filler", O_WRONLY | O_CREAT);
        const off_t end = ::lseek(filler.number, 0, SEEK_END);
        const auto bytes = static_cast<off_t>(space.f_bfree * space.f_frsize);
        check(::ftruncate(filler.number, end + bytes), "resize the filler");
        check(::fallocate(filler.number, 0, end, bytes), "fill the tmpfs");
    }

    static std::vector<Range> blocks_of(const std::filesystem::path& file, uint32_t flags,
                                        uint64_t from_offset) {
        constexpr uint32_t kExtentsMax = 4096;
        std::vector<uint64_t> memory((sizeof(fiemap) + kExtentsMax * sizeof(fiemap_extent)) / 8);
        auto* const map = reinterpret_cast<fiemap*>(memory.data());
        map->fm_start = from_offset;
        map->fm_length = FIEMAP_MAX_OFFSET - from_offset;
        map->fm_extent_count = kExtentsMax;
        check(::ioctl(Descriptor(file, O_RDONLY).number, kFiemapRequest, map),
              "list the blocks of " + file.string());
        std::vector<Range> ranges;
        for (uint32_t index = 0; index < map->fm_mapped_extents; ++index) {
            const fiemap_extent& extent = map->fm_extents[index];
            if ((extent.fe_flags & (flags | FIEMAP_EXTENT_UNKNOWN)) != flags) continue;
            const uint64_t skipped =
                from_offset - std::min<uint64_t>(from_offset, extent.fe_logical);
            ranges.push_back(
                {static_cast<off_t>(extent.fe_physical + skipped), extent.fe_length - skipped});
        }
        return ranges;
    }

    std::vector<Range> free_blocks() const {
        constexpr uint32_t kRecordsMax = 4096;
        std::vector<uint64_t> memory(fsmap_sizeof(kRecordsMax) / 8);
        auto* const map = reinterpret_cast<fsmap_head*>(memory.data());
        map->fmh_count = kRecordsMax;
        fsmap& last = map->fmh_keys[1];
        last.fmr_device = last.fmr_flags = UINT32_MAX;
        last.fmr_physical = last.fmr_owner = last.fmr_offset = UINT64_MAX;
        check(::ioctl(Descriptor(path(), O_RDONLY).number, FS_IOC_GETFSMAP, map),
              "list the free blocks");
        std::vector<Range> ranges;
        for (uint32_t index = 0; index < map->fmh_entries; ++index)
            if (const fsmap& record = map->fmh_recs[index];
                (record.fmr_flags & FMR_OF_SPECIAL_OWNER) != 0 && record.fmr_owner == FMR_OWN_FREE)
                ranges.push_back({static_cast<off_t>(record.fmr_physical), record.fmr_length});
        return ranges;
    }

    std::filesystem::path folder_;
    uint64_t image_bytes_ = 0;
    Descriptor image_, device_;
    std::string device_path_;
    bool has_holes_ = false;
    std::vector<std::pair<off_t, std::string>> saved_;  // What fail_blocks() has punched out.
};

inline const auto kExt4AndXfs = testing::Values("ext4", "xfs");

inline std::string name_of_file_system(const testing::TestParamInfo<std::string>& info) {
    return info.param;
}

}  // namespace cinnabar

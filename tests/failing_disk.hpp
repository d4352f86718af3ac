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
#include <linux/loop.h>
#include <sched.h>
#include <spawn.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/uio.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <filesystem>
#include <fstream>
#include <map>
#include <string>
#include <system_error>
#include <utility>
#include <vector>

#include "disk_blocks.hpp"

namespace cinnabar {

// The parameter is "ext4", "ext4_no_journal", "xfs" or "btrfs". The methods throw if the system
// refuses them.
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
    static constexpr uint64_t kBlockBytes = 4096;

    void SetUp() override {
        try {
            make_disk();
        } catch (const std::system_error& error) {
            GTEST_SKIP() << "this test needs root, a loop device and mkfs." << type() << ": "
                         << error.what();
        }
    }

    // A subclass may override this. XFS and btrfs get at least 300 MiB.
    virtual uint64_t disk_bytes() const { return uint64_t{128} << 20; }

    // The root of the file system.
    std::filesystem::path path() const { return folder_ / "mount"; }

    // Returns whether a write is on its way to the device.
    bool is_writing() const {
        int reads = 0, writes = 0;
        std::ifstream("/sys/block" / std::filesystem::path(device_path_).filename() / "inflight") >>
            reads >> writes;
        return writes > 0;
    }

    // The device rejects every read and write at once. If the file system writes its journal
    // meanwhile, it stops working until remount().
    void reject_writes() const { limit_device(kBlockBytes); }

    // The next three make the writes of some data fail after the device has accepted them, as on a
    // thinly provisioned disk that is full. The journal keeps working. They first sync the file
    // system, and they can be combined.

    // Affects the blocks that the file has reserved and never written.
    void fail_unwritten_blocks(const std::filesystem::path& file) {
        prepare_holes();
        punch(disk_blocks::blocks_of(file, FIEMAP_EXTENT_UNWRITTEN, 0));
    }
    // Affects all blocks of the file from an offset on. Until heal(), the device reads as zeros
    // there.
    void fail_blocks(const std::filesystem::path& file, uint64_t from_offset = 0) {
        prepare_holes();
        const std::vector<Range> ranges = disk_blocks::blocks_of(file, 0, from_offset);
        for (const Range& range : ranges) {
            std::string& bytes = saved_.emplace_back(range.offset, std::string()).second;
            bytes.resize(range.bytes);
            check(::pread(image_.number, bytes.data(), bytes.size(), range.offset), "read");
        }
        punch(ranges);
    }
    // Affects the blocks that are free now, and thus the data of new files. Not for btrfs.
    void fail_free_blocks() {
        // ext4 would put small files into blocks that it has set aside and does not list as free.
        if (type() == "ext4") {
            const auto settings = "/sys/fs/ext4" / std::filesystem::path(device_path_).filename();
            check(::write(Descriptor(settings / "mb_stream_req", O_WRONLY).number, "0", 1), "tune");
        }
        prepare_holes();
        punch(disk_blocks::free_blocks(path()));
    }

    // The next three work while other processes write, and sync nothing. They cannot be combined
    // with the three above.

    // Call this once before fail_block(), and again after heal(). It takes milliseconds.
    void prepare_block_failures() const {
        check(::fallocate(image_.number, 0, 0, static_cast<off_t>(image_bytes_)), "fill the image");
        punch({});
    }
    // Makes the writes of one block of the file fail, unless a write races with this call. Until
    // heal() the device reads as zeros there, so this first brings the block into the page cache.
    // btrfs writes to that block again only after overwrite_in_place().
    void fail_block(const std::filesystem::path& file, uint64_t block) {
        char byte = 0;
        const uint64_t offset = block * kBlockBytes;
        check(::pread(Descriptor(file, O_RDONLY).number, &byte, 1, static_cast<off_t>(offset)),
              "read " + file.string());
        const std::vector<Range> ranges = disk_blocks::blocks_of(file, 0, offset, 1);
        if (!ranges.empty() && !is_saved(ranges[0].offset)) save_and_punch(ranges[0].offset);
    }
    // Lets the writes of those blocks succeed again.
    void accept_writes() const { ::unlink((folder_ / "filler").c_str()); }

    // btrfs will not copy on write the files that are created in this folder. Others never do.
    void overwrite_in_place(const std::filesystem::path& folder) const {
        int no_copy_on_write = 0x00800000;  // FS_NOCOW_FL, for FS_IOC_SETFLAGS
        if (type() == "btrfs")
            check(
                ::ioctl(Descriptor(folder, O_RDONLY).number, _IOW('f', 2, long), &no_copy_on_write),
                "disable copy-on-write");
    }

    // Stops the file system without writing its journal. It needs remount() then.
    void shut_down() {
        needs_check_ = !has_journal();
        const Descriptor root(path(), O_RDONLY);
        uint32_t without_flush = 2;
        const int result = ::ioctl(root.number, _IOR('X', 125, uint32_t), &without_flush);
        if (result == 0 || type() != "btrfs") return check(result, "shut the file system down");
        // Most kernels lack that request for btrfs. It stops when it cannot commit a transaction.
        reject_writes();
        ::futimens(root.number, nullptr);
        ::syncfs(root.number);
        limit_device(0);
    }

    // Gives all free space of the file system to a new file. Remove the file to get it back.
    static void fill_with(const std::filesystem::path& file) {
        const Descriptor opened(file, O_WRONLY | O_CREAT);
        off_t end = 0;
        for (off_t bytes = off_t{64} << 20; bytes >= off_t{kBlockBytes}; bytes /= 4)
            while (::fallocate(opened.number, 0, end, bytes) == 0) end += bytes;
    }

    // Ends every failure of the device. The page cache stays as it is.
    void heal() {
        accept_writes();
        for (const auto& [offset, bytes] : saved_)
            check(::pwrite(image_.number, bytes.data(), bytes.size(), offset), "write");
        saved_.clear();
        restore_single_blocks();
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
        ::ioctl(opened.number, disk_blocks::kFiemapRequest, &request);
    }

    // Heals the disk and empties the cache. All files must be closed and unmapped.
    void remount() {
        heal();
        check(::umount(path().c_str()), "unmount");
        // Exit code 1 means that e2fsck has corrected something.
        if (std::exchange(needs_check_, false)) run_tool("e2fsck -fy", device_path_, 1);
        mount();
    }

  private:
    using Descriptor = disk_blocks::Descriptor;
    using Range = disk_blocks::Range;

    static void check(int64_t result, const std::string& action) {
        disk_blocks::check(result, action);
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
        image_bytes_ = std::max(disk_bytes(), uint64_t{type() == "ext4" ? 0U : 300U} << 20);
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

    bool has_journal() const { return GetParam() != "ext4_no_journal"; }
    std::string type() const { return has_journal() ? GetParam() : "ext4"; }

    void make_file_system() const {
        std::string command = "mkfs." + type() + " -q";
        if (type() == "ext4") command += " -b 4096 -E lazy_itable_init=0";
        if (!has_journal()) command += " -O ^has_journal";
        run_tool(command, folder_ / "image");
    }

    static void run_tool(const std::string& command, std::string file, int exit_code_max = 0) {
        std::string script = "PATH=$PATH:/usr/sbin:/sbin; " + command + " \"$0\" > /dev/null 2>&1";
        std::string shell = "/bin/sh", flag = "-c";
        const std::vector<char*> words = {shell.data(), flag.data(), script.data(), file.data(),
                                          nullptr};
        pid_t child = 0;
        int status = 0;
        errno = ::posix_spawn(&child, shell.c_str(), nullptr, nullptr, words.data(), environ);
        check(errno == 0 ? ::waitpid(child, &status, 0) : -1, "run " + command);
        if (!WIFEXITED(status) || WEXITSTATUS(status) > exit_code_max)
            throw std::system_error(ENOEXEC, std::generic_category(), "run " + command);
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

    // ext4 must not write its journal on a timer while the device rejects writes. A discard by
    // btrfs would make holes in the image.
    void mount() const {
        const char* options = has_journal() ? "commit=600" : "";
        if (type() == "xfs") options = "nouuid";
        if (type() == "btrfs") options = "commit=300,nodiscard";
        check(::mount(device_path_.c_str(), path().c_str(), type().c_str(), MS_NOATIME, options),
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
        // A write of the device may have taken the memory first.
        if (::fallocate(filler.number, 0, end, bytes) != 0 && errno != ENOSPC)
            check(-1, "fill the tmpfs");
    }

    bool is_saved(off_t offset) const { return single_blocks_.contains(offset); }

    // A copy that is made before the punch could miss a write. So a pipe holds on to the page
    // itself, and the copy is made when the page has left the image.
    void save_and_punch(off_t offset) {
        std::array<int, 2> ends = {};
        check(::pipe2(ends.data(), O_CLOEXEC), "make a pipe");
        Descriptor from_pipe, to_pipe;
        from_pipe.number = ends[0];
        to_pipe.number = ends[1];
        void* const page =
            ::mmap(nullptr, kBlockBytes, PROT_READ, MAP_SHARED, image_.number, offset);
        check(page == MAP_FAILED ? -1 : 0, "map the image");
        const iovec whole = {page, kBlockBytes};
        check(::vmsplice(to_pipe.number, &whole, 1, 0), "hold a page of the image");
        ::munmap(page, kBlockBytes);
        punch({{offset, kBlockBytes}});
        check(::read(from_pipe.number, single_blocks_[offset].data(), kBlockBytes), "save a block");
    }

    // A block that is no hole any more has been written since, and keeps that content.
    void restore_single_blocks() {
        for (const auto& [offset, bytes] : single_blocks_)
            if (::lseek(image_.number, offset, SEEK_DATA) != offset)
                check(::pwrite(image_.number, bytes.data(), bytes.size(), offset), "write");
        single_blocks_.clear();
    }

    std::filesystem::path folder_;
    uint64_t image_bytes_ = 0;
    Descriptor image_, device_;
    std::string device_path_;
    bool has_holes_ = false;
    std::vector<std::pair<off_t, std::string>> saved_;  // What fail_blocks() has punched out.
    std::map<off_t, std::array<char, kBlockBytes>> single_blocks_;  // The same for fail_block().
    bool needs_check_ = false;
};

inline const auto kExt4AndXfs = testing::Values("ext4", "xfs");
inline const auto kAllFileSystems = testing::Values("ext4", "ext4_no_journal", "xfs", "btrfs");

inline std::string name_of_file_system(const testing::TestParamInfo<std::string>& info) {
    return info.param;
}

}  // namespace cinnabar

// A file system on a disk whose writes and power fail on request. It is made of the kernel's own
// devices, so it runs only as root in the guest:
//
//   ext4 or XFS
//   disk      sends each range of blocks to the cache, or through `failing`
//   failing   dm-delay: reads and flushes pass, and a write gets an error a millisecond later
//   loop0     the disk's volatile cache: it is the page cache of `power`, and a flush is an fsync
//   power     passes everything to ram0, or nothing
//   ram0      the medium
//
// The delay matters. Some file systems recover from a write that the device refuses at once, but
// not from one that fails after it was submitted.
#pragma once

#include <cstdint>
#include <filesystem>
#include <functional>
#include <random>
#include <string>
#include <vector>

namespace cinnabar::faults {

using Random = std::mt19937_64;

// Throws std::system_error with errno if the result of a system call is negative.
int checked(int result, const std::string& what);

// Calls `visit` with a read-only descriptor and the size of each file below Disk::kFolder.
void for_each_file(const std::function<void(int file, uint64_t bytes)>& visit);

// The blocks whose writes fail. Only `everything` includes the file system's journal.
enum class Blocks : uint8_t { never_written, one_file, data, everything };

// Every method throws std::system_error if the kernel refuses it.
class Disk {
  public:
    static constexpr char kFolder[] = "/disk/work";

    // Makes and mounts the file system, which is "ext4" or "xfs".
    explicit Disk(std::string file_system);

    // Leaves kFolder durable and empty.
    static void clear();
    void fail_writes(Blocks blocks, Random& random);
    static void heal();
    // Drops all unflushed writes, or a random part of them, and mounts the file system again.
    // `kill` is called when no more IO can complete, and `reap` must wait for the killed processes.
    void fail_power(Random& random, const std::function<void()>& kill,
                    const std::function<void()>& reap);
    // For a control: the kernel takes the cache for durable, and sends no flushes.
    static void ignore_flushes(bool ignored);

  private:
    void power_on();

    const std::string file_system_;
    std::vector<char> data_blocks_;  // 1 for each block that was free after mkfs.
};

}  // namespace cinnabar::faults
